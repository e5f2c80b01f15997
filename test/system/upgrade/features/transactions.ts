/** A transaction is open during each replacement of a server. Every second one is committed. */
import assert from "node:assert/strict";
import { RawProducer } from "../../../kafka/raw-producer.ts";
import { KafkaClient } from "../../../support/kafka-client.ts";
import { valuesIn } from "../../../support/stored-state.ts";
import { until } from "../../kafka/tools/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Part, Scene } from "./feature.ts";

/** The coordinator is loading, is not available, or is another server. */
const RETRIABLE = [14, 15, 16];
const NOT_LEADER_OR_FOLLOWER = 6;

export async function transactions({ cluster, client }: Scene): Promise<Part> {
  await client.createTopic("payments");
  const committed: string[] = [];
  let producer: RawProducer | undefined;
  let open: RawProducer | undefined;
  let steps = 0;

  /** Sends through a copy of the producer, so that a repetition has the same sequence. */
  const pay = async (): Promise<void> => {
    using kafka = await connectToLeader(cluster);
    producer ??= await RawProducer.start(kafka, "cashier", "payments");
    const copy = producer.on(kafka);
    await copy.send(`payment ${steps}`);
    producer = copy;
    open = copy;
  };
  const endTransaction = async (): Promise<void> => {
    const ending = open;
    if (ending === undefined) return;
    open = undefined;
    const commits = (steps - 1) % 2 === 0;
    const code = await until("the end of the transaction", async () => {
      // The leader can change between two attempts.
      using kafka = await connectToLeader(cluster);
      const answer = await ending.on(kafka).end(commits ? "commit" : "abort");
      return RETRIABLE.includes(answer) ? undefined : answer;
    });
    assert.equal(code, 0);
    if (commits) committed.push(`payment ${steps - 1}`);
  };
  return {
    async step() {
      await endTransaction();
      // A leader can resign if the disk is busy. Like a real client, ask the next one.
      const failure = await until("a leader takes the payment", () =>
        pay().then(
          () => null,
          (error: unknown) => {
            const code = Number((error as Partial<assert.AssertionError>).actual);
            return [NOT_LEADER_OR_FOLLOWER, ...RETRIABLE].includes(code) ? undefined : error;
          },
        ),
      );
      assert.ifError(failure);
      steps += 1;
    },
    stop: endTransaction,
    compare: async (own) => assert.deepEqual(await valuesIn(own, "payments"), committed),
  };
}

async function connectToLeader(cluster: ClusterProcesses): Promise<KafkaClient> {
  const leader = await cluster.leader();
  return await KafkaClient.open(cluster.kafkaAddresses.split(",")[leader] ?? "");
}
