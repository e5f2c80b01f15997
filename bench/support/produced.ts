import { connect } from "../../src/clients/node/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { Checker, valueOf } from "./values.ts";

/** Appends the records from `from` to `to`, and waits until they are durable. */
export async function produceRecords(address: string, from: number, to: number): Promise<void> {
  await using client = connect(address);
  await produceValues(client, from, to);
}

/** The same with an existing client. */
export async function produceValues(client: Client, from: number, to: number): Promise<void> {
  await using producer = client.producer();
  for (let n = from; n < to; n++) await producer.send({ value: valueOf(n) });
  await producer.flush();
}

export interface Expected {
  readonly from: number;
  readonly count: number;
  /** The number of the value for each offset. Default: the offset itself. */
  readonly sequenceAt?: (offset: number) => number;
}

/** Reads records from a server, and compares each with the value that was sent. */
export async function checkProduced(
  what: string,
  address: string,
  expected: Expected,
): Promise<void> {
  const { from, count, sequenceAt = (offset: number) => offset } = expected;
  const checker = new Checker(what, from);
  await using client = connect(address);
  for await (const { value, offset } of client.records({ from })) {
    checker.take(value, offset, sequenceAt(offset));
  }
  checker.end(from + count);
}
