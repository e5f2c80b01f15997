import type { RecordInput } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { Checker, valueOf } from "./values.ts";

export function topicName(n: number): string {
  return `topic-${n}`;
}

/** Creates topics with one record each, by one producer. */
export async function createTopics(
  address: string,
  count: number,
  recordOf = (n: number): RecordInput => ({ value: valueOf(n) }),
): Promise<void> {
  await using client = connect(address);
  await using producer = client.producer();
  for (let n = 0; n < count; n++) {
    await producer.send(recordOf(n), { topic: topicName(n), create: true });
  }
  await producer.flush();
}

export interface Spread {
  /** Record `n` was sent to topic `n % topics`. */
  readonly topics: number;
  readonly count: number;
  /** The offset of the first record in each topic. */
  readonly from: number;
}

/** Reads records that were sent to several topics in turn, and compares them with what was sent. */
export async function checkSpread(
  what: string,
  address: string,
  { topics, count, from }: Spread,
): Promise<void> {
  await using client = connect(address);
  for (let n = 0; n < topics; n++) {
    const checker = new Checker(`${what}, ${topicName(n)}`, from);
    for await (const { value, offset } of client.topic(topicName(n)).records({ from })) {
      checker.take(value, offset, n + (offset - from) * topics);
    }
    checker.end(from + Math.ceil((count - n) / topics));
  }
}
