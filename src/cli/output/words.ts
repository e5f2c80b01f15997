/** Counts, names, offsets and sizes as messages show them. */

/** `1 record`, `2 records`. */
export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

const NAMES_SHOWN_MAX = 10;

/** Formats names for a message. Long lists are truncated, because there can be 100,000 topics. */
export function namesInWords(names: readonly string[]): string {
  const shown = names.slice(0, NAMES_SHOWN_MAX).join(", ");
  const more = names.length - NAMES_SHOWN_MAX;
  return more > 0 ? `${shown} and ${more} more` : shown;
}

/** The range of offsets of a log, in words. `next` is one past the last offset. */
export function offsetsInWords(lowest: number, next: number): string {
  if (next > lowest) return `offsets ${lowest} to ${next - 1}`;
  return `no records (the next offset is ${next})`;
}

/** Like `offsetsInWords`, but shorter for a single offset. */
export function rangeInWords(from: number, to: number): string {
  return to - from === 1 ? `offset ${from}` : offsetsInWords(from, to);
}

const UNITS = ["KiB", "MiB", "GiB", "TiB", "PiB"];

/** `512 bytes`, `1.5 MiB`. */
export function sizeInWords(bytes: number): string {
  const step = Math.min(Math.floor(Math.log2(bytes) / 10), UNITS.length);
  return step < 1 ? `${bytes} bytes` : `${(bytes / 1024 ** step).toFixed(1)} ${UNITS[step - 1]}`;
}

/** `512 bytes/s`, `1.5 MiB/s`. */
export function rateInWords(bytesPerSecond: number): string {
  return `${sizeInWords(Math.round(bytesPerSecond))}/s`;
}

/** `partition 0`, `partitions 0 to 3`. */
export function partitionsInWords(count: number): string {
  return count === 1 ? "partition 0" : `partitions 0 to ${count - 1}`;
}
