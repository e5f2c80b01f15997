const UNITS = ["KiB", "MiB", "GiB", "TiB", "PiB"];

/** `512 bytes`, `1.5 MiB`. */
export function sizeInWords(bytes: number): string {
  const step = Math.min(Math.floor(Math.log2(bytes) / 10), UNITS.length);
  return step < 1 ? `${bytes} bytes` : `${(bytes / 1024 ** step).toFixed(1)} ${UNITS[step - 1]}`;
}
