/** The range of offsets of a log, in words. `next` is one past the last offset. */
export function offsetsInWords(lowest: number, next: number): string {
  if (next > lowest) return `offsets ${lowest} to ${next - 1}`;
  return `no records (the next offset is ${next})`;
}
