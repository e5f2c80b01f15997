/** Times from 1973 to 2286 in seconds. As milliseconds, they lie in the first four months of 1970. */
const SECONDS_MIN = 1e8;
const SECONDS_MAX = 1e10;
/** The same times in microseconds begin here. As milliseconds, they lie after the year 5000. */
const MICROSECONDS_MIN = SECONDS_MIN * 1e6;

export function looksLikeSeconds(value: unknown): boolean {
  return typeof value === "number" && value >= SECONDS_MIN && value < SECONDS_MAX;
}

/** Describes the mistake if the value of the field `name` looks like a time in another unit than milliseconds. */
export function timestampUnitProblem(name: string, value: unknown): string | undefined {
  if (typeof value !== "number") return undefined;
  if (looksLikeSeconds(value)) {
    return `${name} is ${value}, which looks like seconds: multiply it by 1000 to get milliseconds`;
  }
  if (!(value >= MICROSECONDS_MIN && value <= Number.MAX_SAFE_INTEGER)) return undefined;
  return `${name} is ${value}, which looks like microseconds: divide it by 1000 to get milliseconds`;
}
