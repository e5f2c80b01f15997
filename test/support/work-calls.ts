/** The call of a worker over HTTP, as a program in another language makes it. */
import assert from "node:assert/strict";

export interface JsonLease {
  readonly lease: string;
  readonly attempt: number;
  readonly records: readonly ({ readonly offset: number } & Record<string, unknown>)[];
}

export interface JsonError {
  readonly code: string;
  readonly message: string;
}

export interface JsonWork {
  readonly status: number;
  readonly leases: readonly JsonLease[];
  readonly refused: readonly { readonly lease: string; readonly error: JsonError }[];
  readonly lag_records: number;
  readonly error?: JsonError;
}

export const BILLING = "topic=orders&group=billing";

export async function postWork(
  address: string,
  body: unknown,
  query: string = BILLING,
): Promise<JsonWork> {
  const options = { method: "POST", body: JSON.stringify(body) };
  const answer = await fetch(`http://${address}/v1/work?${query}`, options);
  return { ...((await answer.json()) as JsonWork), status: answer.status };
}

/** The result for the first record of the first lease. */
export function resultOf({ leases, error }: JsonWork, outcome: string, more: object = {}): object {
  const [{ lease, records } = assert.fail(error?.message ?? "there is no lease")] = leases;
  return { lease, offset: records[0]?.offset, outcome, ...more };
}
