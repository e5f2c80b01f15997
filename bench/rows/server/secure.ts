import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { KafkaDriver } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { readRecords } from "../../support/consumed.ts";
import { callsPerSecond } from "../../support/latencies.ts";
import { produceValues } from "../../support/produced.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { POLICY_LINES, Security } from "../../support/security.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, rateOf } from "../../support/statistics.ts";
import { valueOf } from "../../support/values.ts";

const LOOPS = 64;
const KEYS = 10_000;
const UNIT = "records/s";
const GOAL = { is: ">=", bound: 0.75 } as const;

interface Side {
  readonly server: AgentServer;
  readonly client: Client;
  readonly kafka: string;
}

/** Returns the records per second. */
type Load = (side: Side, count: number, round: number) => Promise<number>;

/** Each way to append and read with mutual TLS and an access list, against plaintext. */
async function run(context: RowContext): Promise<RowResult[]> {
  const { directory, quick } = context;
  const security = await Security.write(join(directory, "files"), ["default", "jobs", "java"]);
  const { tls, folder } = security;
  const settings = await security.serverSettings("server", "localhost");
  const kafkaPort = "auto";
  await using guarded = await AgentServer.start(join(directory, "tls"), { kafkaPort, ...settings });
  await using open = await AgentServer.start(join(directory, "plain"), { kafkaPort });
  await using toGuarded = connect(guarded.address, { tls });
  await using toOpen = connect(open.address);
  const secure = { server: guarded, client: toGuarded, kafka: await guarded.kafkaAddress() };
  const plain = { server: open, client: toOpen, kafka: await open.kafkaAddress() };

  const results: RowResult[] = [];
  const compare = async (name: string, fullCount: number, load: Load): Promise<void> => {
    const count = quick ? fullCount / 2 : fullCount;
    const pairs = pairsOf(context);
    const before = [guarded.cpuSeconds, open.cpuSeconds];
    const measured = await inPairs(
      pairs,
      (round) => load(secure, count, round),
      (round) => load(plain, count, round),
    );
    const [ours, limit] = [guarded, open].map(({ cpuSeconds }, at) =>
      (((cpuSeconds - (before[at] ?? 0)) / count / (pairs + 1)) * 1e6).toPrecision(2),
    );
    const note =
      `${count} records a round; ${POLICY_LINES} lines of access list; the limit is a server with neither; ` +
      `processor time of the server for a record: ${ours} us, limit ${limit} us`;
    results.push(ratedAgainst({ row: `mutual TLS, ${name}`, unit: UNIT, note }, measured, GOAL));
  };

  await compare("client.producer()", 1_000_000, ({ client }, count) =>
    rateOf(count, () => produceValues(client, 0, count)),
  );
  await compare("client.records()", 2_000_000, ({ client }, count) =>
    rateOf(count, () => readRecords(client, count)),
  );
  await compare(`client.produce(), ${LOOPS} loops`, 50_000, ({ client }, count) =>
    callsPerSecond(LOOPS, count, (n) => client.produce({ value: valueOf(n) })),
  );
  await compare("consumer.run()", 30_000, consume);
  try {
    await using java = await KafkaDriver.start();
    await java.secure(secure.kafka, folder);
    for (const { kafka } of [secure, plain]) {
      await java.create(kafka, "java", false);
      // Java uses the processor's instructions for AES only after it has compiled their callers.
      await java.produce(kafka, "java", 0, 1_000_000);
      for (let left = 3; left > 0; left--) await java.read(kafka, "java", 1_000_000);
    }
    await compare("Java client, produce", 400_000, ({ kafka }, count) =>
      java.produce(kafka, "java", 0, count),
    );
    await compare("Java client, consume", 3_000_000, ({ kafka }, count) =>
      java.read(kafka, "java", count),
    );
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    results.push(skipped({ row: "mutual TLS, Java client", unit: UNIT }, "-", error.message));
  }
  return results;
}

/** A new group handles all records of a topic, which the first round fills. */
async function consume({ client }: Side, count: number, round: number): Promise<number> {
  const topic = client.topic("jobs");
  if (round === 0) {
    await client.createTopic("jobs");
    await using producer = topic.producer();
    for (let n = 0; n < count; n++) await producer.send({ key: `${n % KEYS}`, value: valueOf(n) });
    await producer.flush();
  }
  const consumer = topic.consumer(`round-${round}`);
  let left = count;
  const handle = (): void => {
    if (--left === 0) void consumer.close();
  };
  return rateOf(count, () => consumer.run(handle, { concurrency: LOOPS }));
}

export const row: Row = { run };
