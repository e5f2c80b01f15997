/**
 * Kafka's transactions. Each has a payment in every partition, its name in a compacted topic that a table
 * follows, and its number as the offset of a group. Besides the rules of `load/ledger.ts`:
 *
 * - last-transaction: at the end, the table and the group have the last committed transaction of each producer.
 */
import kafkajs from "kafkajs";
import type { Producer } from "kafkajs";
import { below, chance } from "../../../src/base/index.ts";
import { groupsOf } from "../../system/archive/contents.ts";
import { until } from "../../system/kafka/tools/until.ts";
import { COMPACTED_SETTINGS } from "../load/compacted-clients.ts";
import type { Histories } from "../load/histories.ts";
import { openKafka } from "../load/kafka.ts";
import type { KafkaSession } from "../load/kafka.ts";
import { keyOf, PAYMENT_PARTITIONS, PAYMENTS, TRANSACTION_TIMEOUT_MS } from "../load/ledger.ts";
import type { Payment } from "../load/ledger.ts";
import { createTopic } from "../load/operators.ts";
import { perMinute } from "../minimums.ts";
import { patiently, waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const BALANCES = "balances";
const GROUP = "tellers";
const COMMITTED = "transactions committed";
const ABORTED = "transactions aborted";
const COMMIT = { name: "a committed transaction", timeoutsMs: TRANSACTION_TIMEOUT_MS };
const PAUSE_MS_MAX = 600;

/** A transactional id. It commits offsets for the partition with its number. */
export interface Teller {
  readonly partition: number;
  readonly name: string;
  /** Its transactions are numbered from 1. */
  begun: number;
}

export async function transactions(scene: Scene): Promise<Part> {
  const { lab, histories, journal, waits, signal } = scene;
  await createTopic(lab, BALANCES, 1, COMPACTED_SETTINGS);
  const tellers = [0, 1].map((partition) => ({ partition, name: `teller-${partition}`, begun: 0 }));
  const client = lab.client();
  const table = await client.topic(BALANCES).table({ onError: () => undefined });
  table.onChange((_, record) => histories.ledger.sawTransaction("a table", record?.text() ?? ""));
  return {
    needs: { [COMMITTED]: perMinute(2), [ABORTED]: perMinute(0.5) },
    run: () =>
      Promise.all([
        ...tellers.map((teller) => work(scene, teller)),
        waits.watchProgress(
          COMMIT,
          "all transactional producers wait",
          () => journal.countOf(COMMITTED),
          signal,
        ),
      ]),
    async judge() {
      // The archive is compared with a log that no longer changes.
      await patiently(() =>
        client.changeTopic(BALANCES, { settings: { "compaction.enabled": "false" } }),
      );
      await patiently(() => table.sync());
      await using loaded = await patiently(() => client.topic(BALANCES).table());
      await patiently(() => loaded.sync());
      const offsets = (await patiently(() => groupsOf(lab.addresses.join(","))))[GROUP];
      for (const teller of tellers) {
        const { name, partition } = teller;
        checkLast(histories, teller, {
          "the table that followed": table.get(name)?.text(),
          "a new table": loaded.get(name)?.text(),
          "the group": `${name}/${offsets?.[`${PAYMENTS}/${partition}`] ?? 0}`,
        });
      }
    },
    close: () => table.close().then(() => client.close()),
  };
}

/** `found` has the name of the teller's last transaction according to each witness. */
export function checkLast(
  { ledger, journal }: Histories,
  { name, begun }: Teller,
  found: Readonly<Record<string, string | undefined>>,
): void {
  let number = begun;
  while (number > 0 && !ledger.isCommitted(`${name}/${number}`)) number--;
  for (const [witness, last = `${name}/0`] of Object.entries(found)) {
    if (last === `${name}/${number}`) continue;
    journal.violate(
      "last-transaction",
      `${witness} has ${last}, but ${name}/${number} was committed last`,
    );
  }
}

/** After a failure, a new producer with the same id takes over, which ends the open transaction. */
async function work(scene: Scene, teller: Teller): Promise<void> {
  const { lab, signal, journal } = scene;
  const random = scene.random();
  const isOver = (): boolean => signal.aborted;
  while (!isOver()) {
    using session = openKafka(lab);
    try {
      const producer = await producerOf(session, teller);
      while (!isOver()) {
        // So that a short run on a slow machine has both endings.
        const aborts =
          chance(random, 0.25) ||
          (journal.countOf(COMMITTED) > 0 && journal.countOf(ABORTED) === 0);
        const ending = chance(random, 0.05) ? "crash" : aborts ? "abort" : "commit";
        await transact(scene, producer, teller, ending);
        if (ending === "crash") break;
        await waitUnless(below(random, PAUSE_MS_MAX), signal);
      }
    } catch {
      // kafkajs also throws plain errors when it loses its connections.
      journal.count("transactional producers that failed");
    }
    await waitUnless(below(random, PAUSE_MS_MAX), signal);
  }
  await until(`the last transaction of ${teller.name} ends`, async () => {
    using session = openKafka(lab);
    await (await (await producerOf(session, teller)).transaction()).abort();
    return true;
  });
}

async function producerOf({ kafka }: KafkaSession, { name }: Teller): Promise<Producer> {
  const producer = kafka.producer({
    transactionalId: name,
    transactionTimeout: TRANSACTION_TIMEOUT_MS,
    maxInFlightRequests: 1,
    createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
  });
  await producer.connect();
  return producer;
}

async function transact(
  { histories: { ledger }, journal }: Scene,
  producer: Producer,
  teller: Teller,
  ending: "commit" | "abort" | "crash",
): Promise<void> {
  const transaction = await producer.transaction();
  const number = ++teller.begun;
  const name = `${teller.name}/${number}`;
  ledger.setState(name, "open");
  // Separate requests, so that a fault can come between them.
  for (let partition = 0; partition < PAYMENT_PARTITIONS; partition++) {
    const payment: Payment = { key: keyOf(name, partition), number: 0, workMs: 0, fails: "never" };
    const messages = [{ partition, key: payment.key, value: JSON.stringify(payment) }];
    await transaction.send({ topic: PAYMENTS, messages });
  }
  await transaction.send({ topic: BALANCES, messages: [{ key: teller.name, value: name }] });
  const partitions = [{ partition: teller.partition, offset: String(number) }];
  await transaction.sendOffsets({
    consumerGroupId: GROUP,
    topics: [{ topic: PAYMENTS, partitions }],
  });
  if (ending === "commit") {
    ledger.setState(name, "committing");
    await transaction.commit();
    ledger.setState(name, "committed");
  } else if (ending === "abort") {
    await transaction.abort();
  }
  journal.count(ending === "commit" ? COMMITTED : ABORTED);
}
