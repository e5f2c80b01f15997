import type { Row } from "../support/row.ts";

/** An entry in the list of rows. The row itself is loaded in its own process. */
interface ListedRow {
  readonly title: string;
  readonly load: () => Promise<{ readonly row: Row }>;
  /** The time limit in minutes, after which its processes are ended and the row has failed. */
  readonly minutesMax: number;
}

export type RowName =
  | "kafka-cluster"
  | "secure"
  | "first-calls"
  | "embedded-append"
  | "produce-calls"
  | "http-calls"
  | "telemetry"
  | "peers"
  | "consumers"
  | "consumers-latency"
  | "consumers-keys"
  | "consumers-batches"
  | "delays"
  | "delays-pending"
  | "test-server"
  | "kafka"
  | "kib-produce"
  | "kib-read"
  | "backlog"
  | "kafka-start"
  | "kafka-groups"
  | "kafka-join"
  | "kafka-transactions"
  | "kafka-commits"
  | "compaction"
  | "compaction-appends"
  | "schemas"
  | "open-log"
  | "tail-latency"
  | "topics-produce"
  | "topics-read"
  | "topics-wide"
  | "topics-open"
  | "topics-many"
  | "topics-reclaim"
  | "topics-expiry"
  | "cluster-produce"
  | "cluster-calls"
  | "cluster-catch-up"
  | "cluster-tails"
  | "backup"
  | "archive-appends"
  | "tiering"
  | "years"
  | "archive-memory"
  | "background-compaction"
  | "background-replay"
  | "background-backlog"
  | "background-archive"
  | "background-merges";

/** In the order of the table. */
export const ROWS: Readonly<Record<RowName, ListedRow>> = {
  "kafka-cluster": {
    title: "three servers against three of Apache Kafka: throughput and latency",
    load: () => import("./kafka/kafka-cluster.ts"),
    minutesMax: 8,
  },
  secure: {
    title: "mutual TLS and an access list, against plaintext",
    load: () => import("./server/secure.ts"),
    minutesMax: 5,
  },
  "first-calls": {
    title: "client.produce() in a new process, against Redis with a minimal client",
    load: () => import("./server/first-calls.ts"),
    minutesMax: 2,
  },
  "embedded-append": {
    title: "the engine alone: appends, one fsync a batch",
    load: () => import("./embedded/embedded-append.ts"),
    minutesMax: 3,
  },
  "produce-calls": {
    title: "client.produce(): one loop, and 64 against Redis Streams",
    load: () => import("./server/produce-calls.ts"),
    minutesMax: 5,
  },
  "http-calls": {
    title: "POST /v1/records, against node:http alone",
    load: () => import("./server/http-calls.ts"),
    minutesMax: 5,
  },
  telemetry: {
    title: "what telemetry costs a unary Produce, against the same server without",
    load: () => import("./server/telemetry.ts"),
    minutesMax: 6,
  },
  peers: {
    title: "NATS JetStream and Redis Streams, where they are installed",
    load: () => import("./server/peers.ts"),
    minutesMax: 8,
  },
  consumers: {
    title: "a consumer with 10,000 keys, against pg-boss, groupmq and BullMQ",
    load: () => import("./consumers/consumers.ts"),
    minutesMax: 8,
  },
  "consumers-latency": {
    title: "from an append to the handler of a consumer, against BullMQ",
    load: () => import("./consumers/consumers-latency.ts"),
    minutesMax: 4,
  },
  "consumers-keys": {
    title: "a consumer beside 100 failing keys",
    load: () => import("./consumers/consumers-keys.ts"),
    minutesMax: 4,
  },
  "consumers-batches": {
    title: "runBatch with busy keys, against run with even keys",
    load: () => import("./consumers/consumers-batches.ts"),
    minutesMax: 4,
  },
  delays: {
    title: "scheduling and releasing delayed records, against BullMQ and pg-boss",
    load: () => import("./consumers/delays.ts"),
    minutesMax: 12,
  },
  "delays-pending": {
    title: "failover with a million pending records, and memory with ten million",
    load: () => import("./consumers/delays-pending.ts"),
    minutesMax: 15,
  },
  "test-server": {
    title:
      "a test server: 30 days of an hourly schedule, reset() against a start, and a test with kafkajs",
    load: () => import("./consumers/test-server.ts"),
    minutesMax: 4,
  },
  kafka: {
    title: "Kafka's Java client and kcat, against Apache Kafka, where it was fetched",
    load: () => import("./kafka/kafka.ts"),
    minutesMax: 15,
  },
  "kib-produce": {
    title: "1 KiB in 12 partitions with retention: one server and three, against Apache Kafka",
    load: () => import("./kafka/kib-produce.ts"),
    minutesMax: 10,
  },
  "kib-read": {
    title: "Kafka's Java client reads 1 KiB from 12 partitions, against Apache Kafka",
    load: () => import("./kafka/kib-read.ts"),
    minutesMax: 5,
  },
  backlog: {
    title:
      "Kafka's Java client catches up on single records in 120 partitions, against Apache Kafka",
    load: () => import("./kafka/backlog.ts"),
    minutesMax: 6,
  },
  "kafka-start": {
    title: "the start and memory of our server, against Apache Kafka; a test server with kafkajs",
    load: () => import("./kafka/kafka-start.ts"),
    minutesMax: 5,
  },
  "kafka-groups": {
    title: "1,000 consumer groups, and one with 1,000 members",
    load: () => import("./kafka/kafka-groups.ts"),
    minutesMax: 5,
  },
  "kafka-join": {
    title: "a member joins a group with group.protocol=consumer, against Apache Kafka",
    load: () => import("./kafka/kafka-join.ts"),
    minutesMax: 8,
  },
  "kafka-transactions": {
    title: "commits of Kafka's Java client, against Apache Kafka with and without fsync",
    load: () => import("./kafka/kafka-transactions.ts"),
    minutesMax: 8,
  },
  "kafka-commits": {
    title: "commits of offsets on one connection, against Apache Kafka",
    load: () => import("./kafka/kafka-commits.ts"),
    minutesMax: 5,
  },
  compaction: {
    title: "compaction of 1 GB: time, memory, space and reads, against Apache Kafka",
    load: () => import("./kafka/compaction.ts"),
    minutesMax: 8,
  },
  "compaction-appends": {
    title: "append p99 during the compaction of 1 GB, against without",
    load: () => import("./kafka/compaction-appends.ts"),
    minutesMax: 8,
  },
  schemas: {
    title: "validated batches against others; lookups of a schema, against node:http alone",
    load: () => import("./kafka/schemas.ts"),
    minutesMax: 5,
  },
  "open-log": {
    title: "opening a log of 1 GB or (--full) 10 GB: time and memory",
    load: () => import("./embedded/open-log.ts"),
    minutesMax: 15,
  },
  "tail-latency": {
    title: "from a producer to a consumer at the tail, against a sync and a round trip",
    load: () => import("./server/tail-latency.ts"),
    minutesMax: 5,
  },
  "topics-produce": {
    title: "appends to a server with 10,000 topics, against one with none or one",
    load: () => import("./topics/topics-produce.ts"),
    minutesMax: 5,
  },
  "topics-read": {
    title: "a small topic in 1 GB and (--full) 10 GB of others, against reads of the files",
    load: () => import("./topics/topics-read.ts"),
    minutesMax: 10,
  },
  "topics-wide": {
    title: "reading 1,024 partitions, against 32 with the same records",
    load: () => import("./topics/topics-wide.ts"),
    minutesMax: 2,
  },
  "topics-open": {
    title: "opening 1 GB or (--full) 10 GB with 10,000 topics, against a log without topics",
    load: () => import("./topics/topics-open.ts"),
    minutesMax: 15,
  },
  "topics-many": {
    title: "100,000 topics with one record each, against one topic",
    load: () => import("./topics/topics-many.ts"),
    minutesMax: 5,
  },
  "topics-reclaim": {
    title: "expired records behind a topic that is kept: appends while their space is given back",
    load: () => import("./topics/topics-reclaim.ts"),
    minutesMax: 15,
  },
  "topics-expiry": {
    title:
      "a busy topic with a retention of 10 s beside permanent records: disk use for five minutes",
    load: () => import("./topics/topics-expiry.ts"),
    minutesMax: 12,
  },
  "cluster-produce": {
    title: "three replicas on this machine, against one, and NATS JetStream with three",
    load: () => import("./cluster/cluster-produce.ts"),
    minutesMax: 5,
  },
  "cluster-calls": {
    title: "client.produce() with three replicas on this machine, against one",
    load: () => import("./cluster/cluster-calls.ts"),
    minutesMax: 5,
  },
  "cluster-catch-up": {
    title: "the latency of producers while a follower catches up a million records",
    load: () => import("./cluster/cluster-catch-up.ts"),
    minutesMax: 5,
  },
  "cluster-tails": {
    title: "the leader's event loop while 10,000 streams follow the log there",
    load: () => import("./cluster/cluster-tails.ts"),
    minutesMax: 3,
  },
  backup: {
    title: "backup and restore, against copying the files with SHA-256",
    load: () => import("./archive/backup.ts"),
    minutesMax: 8,
  },
  "archive-appends": {
    title: "appends with an archive and with a store that hangs; the lag of the archive",
    load: () => import("./archive/archive-appends.ts"),
    minutesMax: 8,
  },
  tiering: {
    title: "cold reads, appends beside them, and a start and a join with twenty times the disk",
    load: () => import("./archive/tiering.ts"),
    minutesMax: 8,
  },
  years: {
    title:
      "files, memory, start, join, archive and restore after a hundred times the expired traffic",
    load: () => import("./archive/years.ts"),
    minutesMax: 15,
  },
  "archive-memory": {
    title: "memory of backup, restore and server; with --full, 10 GB against 1 GB",
    load: () => import("./archive/archive-memory.ts"),
    minutesMax: 25,
  },
  "background-compaction": {
    title: "a round of compaction: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-compaction.ts"),
    minutesMax: 6,
  },
  "background-replay": {
    title: "a cold replay: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-replay.ts"),
    minutesMax: 6,
  },
  "background-backlog": {
    title:
      "a catch-up on single records: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-backlog.ts"),
    minutesMax: 6,
  },
  "background-archive": {
    title: "uploads to the archive: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-archive.ts"),
    minutesMax: 6,
  },
  "background-merges": {
    title: "merges of segments: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-merges.ts"),
    minutesMax: 6,
  },
};
