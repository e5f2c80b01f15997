/** A row that `docs/performance.md` shows to users. */
export interface UserRow {
  /** Its name in the table of a run. */
  readonly row: string;
  /** Rows with the same text share a line, which shows our figure from the first of them. */
  readonly what: string;
  /** The column for the row's limit; absent if it has none, or if another row shows that figure. */
  readonly against?: string;
}

const KAFKA_FSYNC = "Kafka with fsync";
const KAFKA_DEFAULT = "Kafka default (no fsync)";
const THREE_SERVERS = "proglog, three servers";
const BULLMQ_FSYNC = "BullMQ with fsync";
const BULLMQ_DEFAULT = "BullMQ, Redis default (no fsync)";

/** By heading. */
export const USER_TABLES: Readonly<Record<string, readonly UserRow[]>> = {
  "Apache Kafka": [
    {
      row: "Java client, produce, 100 B, against Kafka with fsync",
      what: "produce",
      against: KAFKA_FSYNC,
    },
    {
      row: "Java client, produce, 100 B, against Kafka without fsync",
      what: "produce",
      against: KAFKA_DEFAULT,
    },
    {
      row: "3 replicas, Java client, produce",
      what: "produce, three servers",
      against: KAFKA_FSYNC,
    },
    {
      row: "Java client, produce, 1 KiB with retention, against Kafka with fsync",
      what: "produce 1 KiB",
      against: KAFKA_FSYNC,
    },
    {
      row: "Java client, produce, 1 KiB with retention, against Kafka without fsync",
      what: "produce 1 KiB",
      against: KAFKA_DEFAULT,
    },
    {
      row: "3 replicas, Java client, produce, 1 KiB with retention, against Kafka with fsync",
      what: "produce 1 KiB, three servers",
      against: KAFKA_FSYNC,
    },
    {
      row: "3 replicas, Java client, produce, 1 KiB with retention, against Kafka without fsync",
      what: "produce 1 KiB, three servers",
      against: KAFKA_DEFAULT,
    },
    { row: "Java client, consume, 100 B, against Kafka", what: "consume", against: KAFKA_DEFAULT },
    {
      row: "Java client, consume, 1 KiB, against Kafka",
      what: "consume 1 KiB, large batches",
      against: KAFKA_DEFAULT,
    },
    {
      row: "Java client, single-record backlog, one of 10 topics",
      what: "backlog, sorted and cached: one of 10 topics",
      against: KAFKA_DEFAULT,
    },
    {
      row: "Java client, single-record backlog, one topic by 6 consumers",
      what: "the same, by six consumers",
      against: KAFKA_DEFAULT,
    },
    {
      row: "Java client, single-record backlog, all topics",
      what: "the same, all 10 topics",
      against: KAFKA_DEFAULT,
    },
    {
      row: "Java client, single-record backlog, one partition of 120",
      what: "the same, one partition of 120",
      against: KAFKA_DEFAULT,
    },
    {
      row: "Java client, single-record backlog, one partition of 120, not in the page cache",
      what: "that partition, sorted but not cached",
      against: KAFKA_DEFAULT,
    },
    {
      row: "Java client, single-record backlog, one partition, with the active segment",
      what: "that partition, cached, newest 6 % unsorted",
      against: KAFKA_DEFAULT,
    },
    {
      row: "3 replicas, Java client, append to consumer, p99",
      what: "end-to-end p99 at 10,000 records/s, three servers",
      against: KAFKA_FSYNC,
    },
    { row: "sink, p50", what: "`sink`, end-to-end p50", against: KAFKA_DEFAULT },
    { row: "sink, server CPU", what: "`sink`, server load", against: KAFKA_DEFAULT },
    { row: "services, p50", what: "`services`, end-to-end p50", against: KAFKA_DEFAULT },
    { row: "services, server CPU", what: "`services`, server load", against: KAFKA_DEFAULT },
    { row: "stream, p50", what: "`stream`, end-to-end p50", against: KAFKA_DEFAULT },
    { row: "stream, server CPU", what: "`stream`, server load", against: KAFKA_DEFAULT },
    {
      row: "Java client, startup to first record, against Kafka",
      what: "startup to first record",
      against: KAFKA_DEFAULT,
    },
    { row: "memory at rest, against Kafka", what: "idle memory", against: KAFKA_DEFAULT },
  ],
  "Redis Streams and NATS JetStream": [
    {
      row: "produce, durable, 100 B, against Redis Streams",
      what: "`client.producer()`",
      against: "Redis Streams",
    },
    {
      row: "produce, durable, 100 B, against NATS JetStream",
      what: "`client.producer()`",
      against: "NATS JetStream",
    },
    {
      row: "client.produce(), 64 loops, against Redis XADD",
      what: "`client.produce()`, 64 concurrent calls",
      against: "Redis Streams",
    },
    {
      row: "consume, 100 B, against Redis Streams",
      what: "`client.records()`",
      against: "Redis Streams",
    },
    {
      row: "consume, 100 B, against NATS JetStream",
      what: "`client.records()`",
      against: "NATS JetStream",
    },
  ],
  "Job queues": [
    {
      row: "consumer, 10000 keys, against pg-boss",
      what: "`consumer.run()`, 10,000 keys",
      against: "pg-boss",
    },
    {
      row: "consumer, 10000 keys, against groupmq",
      what: "`consumer.run()`, 10,000 keys",
      against: "groupmq",
    },
    {
      row: "consumer, 10000 keys, against BullMQ",
      what: "`consumer.run()`, 10,000 keys",
      against: "BullMQ",
    },
    {
      row: "consumer, publish to handler, against BullMQ, p50",
      what: "append to handler, p50",
      against: "BullMQ",
    },
    {
      row: "schedule, 64 loops, against BullMQ",
      what: "schedule delayed jobs, 64 concurrent calls",
      against: "BullMQ",
    },
    {
      row: "release, scattered, against BullMQ",
      what: "release delayed jobs scattered among a million",
      against: "BullMQ",
    },
  ],
  "Jobs with ids": ["enqueue, 64 at a time", "enqueue, in bulk", "handle, 64 at a time"].flatMap(
    (what) => [
      { row: `jobId, ${what}, against three servers`, what, against: THREE_SERVERS },
      { row: `jobId, ${what}, against BullMQ`, what, against: BULLMQ_FSYNC },
      { row: `jobId, ${what}, against BullMQ on Redis's defaults`, what, against: BULLMQ_DEFAULT },
    ],
  ),
  "One job at a time": Object.entries({
    "one enqueue with an id": "enqueue",
    "one delayed enqueue": "enqueue with a delay",
    "one enqueue and wait": "enqueue, and wait until the job has finished",
    "handle with concurrency 1": "handle, concurrency 1",
    "handle with concurrency 10": "handle, concurrency 10",
    "50 jobs/s, enqueue to handler, p50": "enqueue to handler at 50 jobs/s, p50",
    "50 jobs/s, enqueue to handler, p99": "enqueue to handler at 50 jobs/s, p99",
    "50 jobs/s, server CPU time per job": "server CPU time per job at 50 jobs/s",
    "5 jobs/s, server CPU time per job": "server CPU time per job at 5 jobs/s",
    "4 jobs/s, fsyncs per job": "fsyncs per job at 4 jobs/s",
  }).flatMap(([row, what]) => [
    { row: `${row}, against three servers`, what, against: THREE_SERVERS },
    { row: `${row}, against BullMQ with fsync`, what, against: BULLMQ_FSYNC },
    { row: `${row}, against BullMQ without fsync`, what, against: BULLMQ_DEFAULT },
  ]),
  "The bare machine": [
    {
      row: "client.produce(), 1 loop, p50",
      what: "sequential `client.produce()` p50, against an fsync plus a gRPC round trip",
      against: "baseline",
    },
    {
      row: "tail latency produce to consumer, p99",
      what: "end-to-end p99 at 1,000 records/s, against a call that fsyncs",
      against: "baseline",
    },
    {
      row: "POST /v1/records, 64 connections",
      what: "`POST /v1/records` on 64 connections, against `node:http` storing nothing",
      against: "baseline",
    },
    {
      row: "embedded append, 100 B x 500, fsync per batch",
      what: "`openLog` with batches of 500, against plain writes with fsync",
      against: "baseline",
    },
    {
      row: "100 records of a topic in 10 GB, from the disk",
      what: "read 100 records scattered over 10 GB, against 100 random disk reads",
      against: "baseline",
    },
  ],
  "proglog alone": [
    {
      row: "3 replicas, ProduceBatches, durable on a majority",
      what: "`client.producer()`, three servers",
    },
    {
      row: "3 replicas, client.produce(), 1 loop, p50",
      what: "sequential `client.produce()` p50, three servers",
    },
    { row: "open 10 GB after kill -9", what: "open 10 GB after `kill -9`, from the page cache" },
    {
      row: "first release after the leader's kill, 1000000 pending",
      what: "first delayed job after `kill -9` of the leader, a million pending",
    },
    {
      row: "memory for 10000000 pending records",
      what: "extra memory for ten million delayed jobs",
    },
    {
      row: "startTestServer() until the first record of kafkajs",
      what: "`startTestServer()` to first record, excluding Node startup and imports",
    },
  ],
};

export const USER_ROWS: readonly UserRow[] = Object.values(USER_TABLES).flat();
