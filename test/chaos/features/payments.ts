/** A producer and a following reader of the topic that several features share. `load/ledger.ts` has the rules. */
import { below, chance } from "../../../src/base/index.ts";
import { PAYMENT_PARTITIONS, PAYMENTS } from "../load/ledger.ts";
import type { Payment } from "../load/ledger.ts";
import { createTopic } from "../load/operators.ts";
import { textIn } from "../load/readers.ts";
import { Tail } from "../load/tail.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const READER = "a following reader";
const KEYS = 50;
const BURST_RECORDS = 5;
const BURST_PAUSE_MS = 400;
/** Longer than a lease, so that the worker extends it, and is running when a fault begins. */
const SLOW_WORK_MS = 3_000;
const DELIVERY_MS = 600_000;

export async function payments(scene: Scene): Promise<Part> {
  const { ledger } = scene.histories;
  await createTopic(scene.lab, PAYMENTS, PAYMENT_PARTITIONS);
  const tail = new Tail(scene, PAYMENTS, PAYMENT_PARTITIONS, (record, partition) =>
    ledger.saw(READER, partition, record.offset, textIn(record)),
  );
  return {
    needs: { payments: perMinute(50) },
    run: () => Promise.all([produce(scene), tail.run(() => ledger.needed.values())]),
    async judge() {
      await tail.finish();
      ledger.checkComplete(READER);
    },
  };
}

/** One producer for the whole run: no fault may end it. */
async function produce(scene: Scene): Promise<void> {
  const { lab, histories, journal, signal } = scene;
  const random = scene.random();
  await using client = lab.client(DELIVERY_MS);
  const topic = client.topic(PAYMENTS, { partition: "all" });
  await using producer = topic.producer({ deliveryTimeoutMs: DELIVERY_MS });
  const counts = new Map<string, number>();
  for (let sent = 0; !signal.aborted;) {
    const burst = Array.from({ length: BURST_RECORDS }, (): Payment => {
      const key = `key-${below(random, KEYS)}`;
      const number = counts.get(key) ?? 0;
      counts.set(key, number + 1);
      const workMs = chance(random, 0.005) ? SLOW_WORK_MS : 10 * below(random, 3);
      // The first one, so that even a short run has a dead letter.
      const isPoison = sent++ === 0 || chance(random, 0.02);
      const fails = isPoison ? "always" : chance(random, 0.03) ? "once" : "never";
      return { key, number, workMs, fails };
    });
    for (const each of burst) await producer.send({ key: each.key, value: JSON.stringify(each) });
    await producer.flush();
    for (const each of burst) histories.ledger.acknowledge(each);
    journal.count("payments", burst.length);
    // Not longer on a busy machine, because the waits of its readers are measured.
    await waitUnless(BURST_PAUSE_MS, signal);
  }
}
