/** Formats the numbers in status warnings. */
const DAY_MS = 86_400_000;

export function counted(count: number, one: string, many = `${one}s`): string {
  return `${String(count).replace(/\B(?=(\d{3})+$)/g, ",")} ${count === 1 ? one : many}`;
}

export function duration(ms: number): string {
  if (ms >= 2 * DAY_MS) return counted(Math.floor(ms / DAY_MS), "day");
  if (ms >= 7_200_000) return counted(Math.floor(ms / 3_600_000), "hour");
  if (ms >= 120_000) return counted(Math.floor(ms / 60_000), "minute");
  return counted(Math.floor(ms / 1_000), "second");
}

/** Formats a size, rounded down by default. Callers round up an amount that the operator must provide. */
export function size(bytes: number, round: (value: number) => number = Math.floor): string {
  if (bytes < 2 ** 20) return `${round(bytes / 2 ** 10)} KiB`;
  return bytes >= 2 ** 30
    ? `${(round((10 * bytes) / 2 ** 30) / 10).toFixed(1)} GiB`
    : `${round(bytes / 2 ** 20)} MiB`;
}
