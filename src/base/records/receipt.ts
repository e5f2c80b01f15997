/**
 * A *receipt* names the log entry that holds an appended record. An offset cannot do that, because a restored cluster
 * and a recreated topic both reuse offsets. Applications store receipts, so their format must not change.
 */
import { invalid } from "../errors.ts";
import { describeValue } from "../input/describe-value.ts";

/** Identifies an entry among those of all clusters. */
export interface EntryId {
  /** See `shortClusterId`. */
  readonly cluster: string;
  readonly term: number;
  readonly index: number;
}

const RECEIPT = /^([\w-]{0,16})-(\d{1,16})-(\d{1,16})$/;

/** The first 64 bits of a cluster's random id, in hexadecimal. */
export function shortClusterId(clusterId: string): string {
  return clusterId.slice(0, 16);
}

export function encodeReceipt({ cluster, term, index }: EntryId): string {
  return `${cluster}-${term}-${index}`;
}

/** Throws `INVALID_ARGUMENT` if the value is not a receipt. */
export function decodeReceipt(receipt: unknown): EntryId {
  const match = typeof receipt === "string" ? RECEIPT.exec(receipt) : null;
  if (match === null) {
    throw invalid(
      `"receipt" must be the unchanged string that the append returned, not ${describeValue(receipt)}`,
    );
  }
  return { cluster: match[1] as string, term: Number(match[2]), index: Number(match[3]) };
}
