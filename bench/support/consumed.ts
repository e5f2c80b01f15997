import { decodeConsumeBatchResponse, encodeConsumeRequest } from "../../src/protocols/api/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import type { Driver } from "./driver.ts";
import { readStream } from "./driver.ts";

/** Reads the log from its start, with an object for every record. */
export async function readRecords(client: Client, count: number): Promise<void> {
  let received = 0;
  for await (const { value } of client.records({ limit: count })) {
    received += value === null ? 0 : 1;
  }
  if (received !== count) throw new Error(`received ${received} of ${count} records`);
}

/** The number of messages in which a server sends the log, and their total size. */
export async function messagesOf(
  driver: Driver,
  maxRecords: number,
): Promise<{ readonly messages: number; readonly bytes: number }> {
  const from = { offset: 0, log: "", linearizable: false, minOffset: undefined, maxBytes: 0 };
  const request = encodeConsumeRequest({ ...from, maxRecords });
  let bytes = 0;
  const messages = await readStream(driver.stream("ConsumeBatches", request), (message) => {
    bytes += decodeConsumeBatchResponse(message).batches.length;
  });
  return { messages, bytes };
}
