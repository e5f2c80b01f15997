import { Kafka, logLevel } from "kafkajs";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { median } from "../support/statistics.ts";
import { answerParent } from "./answer-parent.ts";

/** Wall time, and processor time of all threads. */
export interface Took {
  readonly ms: number;
  readonly cpuMs: number;
}

export type Resets = Readonly<Record<"firstStart" | "laterStart" | "reset", Took>>;

const OPTIONS = { topics: ["jobs"] };
const KAFKA_OPTIONS = { failOnError: true, topics: ["orders", "invoices"] };
const HOURS = 30 * 24;
const RESETS = 9;
const KAFKA_TESTS = 100;

async function timed(run: () => Promise<unknown>): Promise<Took> {
  const startMs = performance.now();
  const before = process.cpuUsage();
  await run();
  const { user, system } = process.cpuUsage(before);
  return { ms: performance.now() - startMs, cpuMs: (user + system) / 1_000 };
}

function medianOf(all: readonly Took[]): Took {
  return { ms: median(all.map(({ ms }) => ms)), cpuMs: median(all.map(({ cpuMs }) => cpuMs)) };
}

async function month(): Promise<Took> {
  await using server = await startTestServer(OPTIONS);
  const jobs = server.client().topic("jobs");
  let handled = 0;
  void jobs.consumer("reports").run(() => handled++);
  await jobs.produce({ value: "report" }, { id: "hourly", cron: "0 * * * *" });
  const took = await timed(() => server.advance(HOURS * 3_600_000));
  if (handled !== HOURS) throw new Error(`the worker got ${handled} records, not ${HOURS}`);
  return took;
}

/** The tests of one file: a start, and a reset after each test. */
async function resets(): Promise<Resets> {
  let server!: TestServer;
  const start = async (): Promise<unknown> => (server = await startTestServer(OPTIONS));
  const firstStart = await timed(start);
  const jobs = server.client().topic("jobs");
  const ofResets: Took[] = [];
  const ofStarts: Took[] = [];
  for (let round = 0; round < RESETS; round++) {
    await jobs.produce({ value: "now" });
    await jobs.produce({ value: "later" }, { delayMs: 60_000 });
    await jobs.consumer("reports", { follow: false }).run(() => undefined);
    ofResets.push(await timed(() => server.reset()));
  }
  for (let round = 0; round < RESETS; round++) {
    await server.close();
    ofStarts.push(await timed(start));
  }
  await server.close();
  return { firstStart, laterStart: medianOf(ofStarts), reset: medianOf(ofResets) };
}

/** A consume-and-produce application with the defaults of kafkajs. */
async function startBilling(server: TestServer) {
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  const consumer = kafka.consumer({ groupId: "billing" });
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic: "orders" });
  await consumer.run({
    async eachMessage({ message: { value } }) {
      await producer.send({ topic: "invoices", messages: [{ value }] });
    },
  });
  return {
    async test(): Promise<void> {
      await producer.send({ topic: "orders", messages: [{ value: "a book" }] });
      await server.idle();
      const { length } = await server.records("invoices");
      if (length !== 1) throw new Error(`a test has found ${length} invoices, not 1`);
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await Promise.all([consumer.disconnect(), producer.disconnect()]);
    },
  };
}

/** The mean of the tests of an application that starts once. */
async function kafkaTests(): Promise<Took> {
  await using server = await startTestServer(KAFKA_OPTIONS);
  await using billing = await startBilling(server);
  const { ms, cpuMs } = await timed(async () => {
    for (let test = 0; test < KAFKA_TESTS; test++) {
      await server.clear();
      await billing.test();
    }
  });
  return { ms: ms / KAFKA_TESTS, cpuMs: cpuMs / KAFKA_TESTS };
}

async function kafkaFailover(): Promise<Took> {
  await using server = await startTestServer({ ...KAFKA_OPTIONS, replicas: 3 });
  await using billing = await startBilling(server);
  await server.clear();
  await billing.test();
  await server.clear();
  return await timed(async () => {
    await server.failover();
    await billing.test();
  });
}

answerParent({ month, resets, kafkaTests, kafkaFailover }, () => Promise.resolve());
