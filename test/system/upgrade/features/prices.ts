/** The records of `early-compaction.ts`. Its reader has another version, and cannot import our client. */
export const TOPIC = "prices";
export const RECORDS_PER_STEP = 500;

/** Some keys occur only once, so that records of every age survive between the gaps. */
export function keyAt(offset: number): string {
  return offset % 10 === 3 ? `once-${offset}` : `sku-${offset % 37}`;
}
