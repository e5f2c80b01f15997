/**
 * Reads a compacted topic with the client of a version: `prices-reader.ts MODULE ADDRESS...`. It runs in its
 * own process, like `upgrade-client.ts`. It follows each server, and reads from changing offsets meanwhile.
 *
 * A message with the end of the topic is answered when all readers have the last record of each key. A wrong or
 * repeated record ends the process with an error.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type * as Node from "../../../../src/clients/node/index.ts";
import { keyAt, RECORDS_PER_STEP, TOPIC } from "./prices.ts";

/** Enough to wait for a server that is restarted. */
const PATIENT = { attemptsMax: 1_000, delayMsMin: 10, delayMsMax: 100 };
const BREATH_MS = 20;

const [module = "", ...addresses] = process.argv.slice(2);
const { connect } = (await import(pathToFileURL(module).href)) as typeof Node;

/** What one stream has returned. */
class Reader {
  next: number;
  readonly table = new Map<string, number>();

  constructor(from: number) {
    this.next = from;
  }

  async read(topic: Node.Topic, options: Node.RecordsOptions = {}): Promise<this> {
    for await (const record of topic.records({ from: this.next, ...options })) {
      const { offset } = record;
      assert.ok(offset >= this.next, `offset ${offset} arrived after ${this.next - 1}`);
      const key = Buffer.from(record.key ?? []).toString();
      assert.deepEqual([key, record.text()], [keyAt(offset), `${offset}`]);
      this.table.set(key, offset);
      this.next = offset + 1;
    }
    return this;
  }
}

const prices = connect(addresses.join(","), { retry: PATIENT }).topic(TOPIC);
const followers = addresses.map((address) => {
  const reader = new Reader(0);
  void reader.read(connect(`ipv4:${address}`, { retry: PATIENT }).topic(TOPIC), { follow: true });
  return reader;
});

async function compare(end: number): Promise<void> {
  while (followers.some(({ next }) => next < end)) await sleep(BREATH_MS);
  const whole = await new Reader(0).read(prices, { consistency: "linearizable" });
  const expected = new Map(Array.from({ length: end }, (_, offset) => [keyAt(offset), offset]));
  for (const { table } of [whole, ...followers]) assert.deepEqual(table, expected);
  process.send?.("equal");
}

process.on("message", (end) => void compare(end as number));
// Open connections would keep this process alive after its parent was killed.
process.once("disconnect", () => process.exit());

for (let lap = 0; ; lap++) {
  await new Reader((lap * 7) % RECORDS_PER_STEP).read(prices);
  await sleep(BREATH_MS);
}
