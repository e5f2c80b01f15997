import type { Client } from "../../src/clients/node/index.ts";

/** Reads the log from its start, with an object for every record. */
export async function readRecords(client: Client, count: number): Promise<void> {
  let received = 0;
  for await (const { value } of client.records({ limit: count })) {
    received += value === null ? 0 : 1;
  }
  if (received !== count) throw new Error(`received ${received} of ${count} records`);
}
