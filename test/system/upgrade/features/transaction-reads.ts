/** The clients of the release read only committed records from the servers of this version. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { on } from "node:events";
import { join } from "node:path";
import kafkajs from "kafkajs";
import type { Transaction } from "kafkajs";
import { cleanEnvironment } from "../../../support/program.ts";
import { proglog } from "../../support/agent.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const TOPIC = "transactions";
const ROUNDS = 8;
const READERS = ["node, following", "browser, following", "node", "browser"];
const PATIENCE_MS = 60_000;

export function transactionReads({ cluster, released }: Scene): Part {
  return {
    async afterUpgrade(_, rest) {
      if (rest.length === 0) await readDuringTransactions(cluster, released);
    },
  };
}

/** The clients of a version read from a follower while two producers commit and abort overlapping transactions. */
async function readDuringTransactions(cluster: ClusterProcesses, version: Version): Promise<void> {
  await proglog(cluster.addresses.join(","), "topic", "create", TOPIC);
  const follower = ((await cluster.leader()) + 1) % cluster.count;
  await using client = cluster.only(follower);
  await client.offsets({ consistency: "linearizable" });

  const { Kafka, logLevel, Partitioners } = kafkajs;
  const brokers = cluster.kafkaAddresses.split(",");
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING });
  const createPartitioner = Partitioners.DefaultPartitioner;
  const outer = kafka.producer({ transactionalId: "outer", createPartitioner });
  const inner = kafka.producer({ transactionalId: "inner", createPartitioner });
  const args = [version.client, cluster.addresses[follower] ?? "", TOPIC];
  const program = join(import.meta.dirname, "transactions-reader.ts");
  const child = fork(program, args, { env: cleanEnvironment() });
  const stuck = new AbortController();
  const messages = on(child, "message", { signal: stuck.signal });
  // The limit is for one record, because all rounds together can take longer on a busy machine.
  const patience = setTimeout(() => stuck.abort(JSON.stringify([...read])), PATIENCE_MS);
  const read = new Map(READERS.map((name): [string, string[]] => [name, []]));
  const committed: string[] = [];
  /** Receives the records of the readers, until `isDone` is true after one of them. */
  const receive = async (isDone: (name: string) => boolean): Promise<void> => {
    for (let name = ""; !isDone(name);) {
      const next = (await messages.next()).value as [[name: string, value: string]];
      patience.refresh();
      [[name]] = next;
      read.get(name)?.push(next[0][1]);
    }
  };
  const plain = async (value: string): Promise<void> => {
    await client.topic(TOPIC).produce({ value });
    committed.push(value);
  };
  const send = async (to: Transaction, value: string, commits: boolean): Promise<void> => {
    await to.send({ topic: TOPIC, messages: [{ value }] });
    if (commits) committed.push(value);
  };

  const run = async (): Promise<void> => {
    await Promise.all([outer.connect(), inner.connect()]);
    for (let round = 0; round < ROUNDS; round++) {
      await plain(`${round} before`);
      // Both readers are at the end of the topic when the transactions begin.
      const followers = READERS.slice(0, 2).map((name) => read.get(name));
      await receive(() => followers.every((values) => values?.at(-1) === committed.at(-1)));
      const outerCommits = round % 2 === 0;
      const innerCommits = round % 4 < 2;
      const first = await outer.transaction();
      const second = await inner.transaction();
      await send(first, `${round} outer`, outerCommits);
      await send(second, `${round} inner`, innerCommits);
      await plain(`${round} between`);
      await (innerCommits ? second.commit() : second.abort());
      await send(first, `${round} outer again`, outerCommits);
      await (outerCommits ? first.commit() : first.abort());
    }
    await plain("end");
    await receive((name) => name === "done");
    assert.deepEqual(read, new Map(READERS.map((name) => [name, committed])));
  };
  try {
    await cluster.server(follower).explain(run);
  } finally {
    clearTimeout(patience);
    child.kill("SIGKILL");
    await messages.return?.();
    await Promise.all([outer.disconnect(), inner.disconnect()]);
  }
}
