/** The lowest count that a run of this planned length must reach. */
export type Minimum = (minutes: number) => number;

/** The servers start and are upgraded in this time, so no rate applies to it. */
const WARM_UP_MINUTES = 1;

/** `atLeast` also applies to the shortest run. Use 0 if waiting for the first event could prolong the run in CI. */
export function perMinute(rate: number, { atLeast = 1 } = {}): Minimum {
  return (minutes) => Math.max(atLeast, Math.floor(rate * (minutes - WARM_UP_MINUTES)));
}
