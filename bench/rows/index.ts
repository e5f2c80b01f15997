import type { Row } from "../support/row.ts";

/** The headings of the tables in `bench/README.md`, in order. */
export const SUBJECTS = [
  "Single server",
  "Replication",
  "Kafka clients",
  "Schemas",
  "Job queues",
  "Topics and storage",
  "Retention and compaction",
  "Backups and tiered storage",
  "Background work",
  "Memory",
  "Test server",
] as const;

export type Subject = (typeof SUBJECTS)[number];

/** An entry in the list of rows. The row itself is loaded in its own process. */
interface ListedRow {
  readonly subject: Subject;
  readonly title: string;
  readonly load: () => Promise<{ readonly row: Row }>;
  /** The time limit in minutes, after which its processes are ended and the row has failed. */
  readonly minutesMax: number;
}

export type RowName =
  | "kafka-cluster"
  | "leader-bulk"
  | "leader-small"
  | "leader-spread"
  | "follower-latency"
  | "secure"
  | "tokens"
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
  | "jobs-idle"
  | "jobs-waits"
  | "job-ids"
  | "cancel-jobs"
  | "jobs-cpu"
  | "queue-cpu"
  | "queue-bulk"
  | "lone-arrivals"
  | "lone-fsyncs"
  | "lone-calls"
  | "delays"
  | "delays-pending"
  | "test-server"
  | "kafka"
  | "kib-produce"
  | "kib-read"
  | "backlog"
  | "sink"
  | "services"
  | "stream"
  | "kafka-start"
  | "kafka-groups"
  | "kafka-join"
  | "kafka-transactions"
  | "kafka-commits"
  | "kafka-small-cpu"
  | "compaction"
  | "schemas"
  | "open-log"
  | "tail-latency"
  | "topics-produce"
  | "topics-read"
  | "topics-wide"
  | "topics-open"
  | "topics-many"
  | "topics-turns"
  | "topics-reclaim"
  | "topics-expiry"
  | "cluster-produce"
  | "cluster-calls"
  | "cluster-catch-up"
  | "cluster-slow-reads"
  | "fair-writers"
  | "backfill-cluster"
  | "distant-bursts"
  | `memory-${256 | 512 | 1024}`
  | "memory-soak"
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
  | "background-merges"
  | "background-sorting"
  | "background-sorting-cost";

function memoryRow(limitMiB: number): ListedRow {
  return {
    subject: "Memory",
    title: `three servers with ${limitMiB} MiB each, under all kinds of work together`,
    load: async () => ({ row: (await import("./memory/mixed-load.ts")).rowFor(limitMiB) }),
    minutesMax: 25,
  };
}

/** In the order of the table. */
export const ROWS: Readonly<Record<RowName, ListedRow>> = {
  "kafka-cluster": {
    subject: "Replication",
    title: "three servers against three Kafka brokers: throughput and latency",
    load: () => import("./kafka/kafka-cluster.ts"),
    minutesMax: 8,
  },
  "leader-bulk": {
    subject: "Replication",
    title: "CPU time per MB with 0, 3 and 10 groups, against three Kafka brokers",
    load: () => import("./leader/leader-bulk.ts"),
    minutesMax: 12,
  },
  "leader-small": {
    subject: "Replication",
    title: "CPU time per unbatched record, against release 0.7.0 and three Kafka brokers",
    load: () => import("./leader/leader-small.ts"),
    minutesMax: 12,
  },
  "leader-spread": {
    subject: "Replication",
    title: "main threads with 10 groups on the followers, against no groups and release 0.7.0",
    load: () => import("./leader/leader-spread.ts"),
    minutesMax: 6,
  },
  "follower-latency": {
    subject: "Replication",
    title: "end-to-end p50 of a Kafka consumer on a follower, against one on the leader",
    load: () => import("./leader/follower-latency.ts"),
    minutesMax: 4,
  },
  secure: {
    subject: "Single server",
    title: "mutual TLS and an ACL, against plaintext",
    load: () => import("./server/secure.ts"),
    minutesMax: 5,
  },
  tokens: {
    subject: "Single server",
    title: "tokens, against passwords",
    load: () => import("./server/secure.ts").then(({ tokensRow }) => ({ row: tokensRow })),
    minutesMax: 3,
  },
  "first-calls": {
    subject: "Single server",
    title: "client.produce() in a new process, against Redis with a minimal client",
    load: () => import("./server/first-calls.ts"),
    minutesMax: 2,
  },
  "embedded-append": {
    subject: "Topics and storage",
    title: "the engine alone: appends, one fsync a batch",
    load: () => import("./embedded/embedded-append.ts"),
    minutesMax: 3,
  },
  "produce-calls": {
    subject: "Single server",
    title: "client.produce(): one loop, and 64 against Redis Streams",
    load: () => import("./server/produce-calls.ts"),
    minutesMax: 5,
  },
  "http-calls": {
    subject: "Single server",
    title: "POST /v1/records, against node:http alone",
    load: () => import("./server/http-calls.ts"),
    minutesMax: 5,
  },
  telemetry: {
    subject: "Single server",
    title: "what telemetry costs a unary Produce, against the same server without",
    load: () => import("./server/telemetry.ts"),
    minutesMax: 6,
  },
  peers: {
    subject: "Single server",
    title: "NATS JetStream and Redis Streams, where they are installed",
    load: () => import("./server/peers.ts"),
    minutesMax: 8,
  },
  consumers: {
    subject: "Job queues",
    title: "a consumer with 10,000 keys, against pg-boss, groupmq and BullMQ",
    load: () => import("./consumers/consumers.ts"),
    minutesMax: 8,
  },
  "consumers-latency": {
    subject: "Job queues",
    title: "from an append to the handler of a consumer, against BullMQ",
    load: () => import("./consumers/consumers-latency.ts"),
    minutesMax: 4,
  },
  "consumers-keys": {
    subject: "Job queues",
    title: "a consumer beside 100 failing keys",
    load: () => import("./consumers/consumers-keys.ts"),
    minutesMax: 4,
  },
  "jobs-idle": {
    subject: "Job queues",
    title: "an idle leader with 10,000 topics that keep unfinished records",
    load: () => import("./consumers/jobs-idle.ts"),
    minutesMax: 15,
  },
  "jobs-waits": {
    subject: "Job queues",
    title: "a worker beside 10,000 calls of waitForJob",
    load: () => import("./consumers/jobs-waits.ts"),
    minutesMax: 6,
  },
  "consumers-batches": {
    subject: "Job queues",
    title: "runBatch with busy keys, against run with even keys",
    load: () => import("./consumers/consumers-batches.ts"),
    minutesMax: 4,
  },
  "job-ids": {
    subject: "Job queues",
    title: "enqueueing and handling with jobId, against BullMQ with and without fsync",
    load: () => import("./consumers/job-ids.ts"),
    minutesMax: 8,
  },
  "cancel-jobs": {
    subject: "Job queues",
    title: "cancelling 20,000 waiting jobs, against drain() of BullMQ",
    load: () => import("./consumers/cancel-jobs.ts"),
    minutesMax: 4,
  },
  "jobs-cpu": {
    subject: "Job queues",
    title: "the CPU time of enqueueing and handling, against release 0.8.0",
    load: () => import("./consumers/jobs-cpu.ts"),
    minutesMax: 6,
  },
  "queue-cpu": {
    subject: "Job queues",
    title: "the CPU time of a queue's add and work, against the calls beneath them",
    load: () => import("./consumers/queue-cpu.ts"),
    minutesMax: 6,
  },
  "queue-bulk": {
    subject: "Job queues",
    title: "addAll of a queue, against addBulk of BullMQ",
    load: () => import("./consumers/queue-bulk.ts"),
    minutesMax: 6,
  },
  "lone-arrivals": {
    subject: "Job queues",
    title: "5 and 50 jobs a second: latency and server CPU time, against release 0.8.0 and BullMQ",
    load: () => import("./lone-jobs/lone-arrivals.ts"),
    minutesMax: 8,
  },
  "lone-fsyncs": {
    subject: "Job queues",
    title: "fsyncs per job at 4 jobs a second, against release 0.8.0 and BullMQ; needs strace",
    load: () => import("./lone-jobs/lone-fsyncs.ts"),
    minutesMax: 6,
  },
  "lone-calls": {
    subject: "Job queues",
    title: "one job at a time: rates and CPU time, against release 0.8.0 and BullMQ",
    load: () => import("./lone-jobs/lone-calls.ts"),
    minutesMax: 10,
  },
  delays: {
    subject: "Job queues",
    title: "scheduling and releasing delayed records, against BullMQ and pg-boss",
    load: () => import("./consumers/delays.ts"),
    minutesMax: 12,
  },
  "delays-pending": {
    subject: "Job queues",
    title: "failover with a million pending records, and memory with ten million",
    load: () => import("./consumers/delays-pending.ts"),
    minutesMax: 15,
  },
  "test-server": {
    subject: "Test server",
    title:
      "a test server: 30 days of an hourly schedule, reset() against a start, and a test with kafkajs",
    load: () => import("./consumers/test-server.ts"),
    minutesMax: 4,
  },
  kafka: {
    subject: "Kafka clients",
    title: "Kafka's Java client and kcat, against Apache Kafka, where it was fetched",
    load: () => import("./kafka/kafka.ts"),
    minutesMax: 15,
  },
  "kib-produce": {
    subject: "Kafka clients",
    title: "1 KiB in 12 partitions with retention: one server and three, against Apache Kafka",
    load: () => import("./kafka/kib-produce.ts"),
    minutesMax: 30,
  },
  "kib-read": {
    subject: "Kafka clients",
    title: "Kafka's Java client reads 1 KiB from 12 partitions, against Apache Kafka",
    load: () => import("./kafka/kib-read.ts"),
    minutesMax: 5,
  },
  backlog: {
    subject: "Kafka clients",
    title:
      "Kafka's Java client catches up on single records in 120 partitions, against Apache Kafka",
    load: () => import("./kafka/backlog.ts"),
    minutesMax: 40,
  },
  sink: {
    subject: "Kafka clients",
    title: "two consumers of 1,000 partitions: latency and CPU, against Apache Kafka",
    load: () => import("./steady/sink.ts"),
    minutesMax: 12,
  },
  services: {
    subject: "Kafka clients",
    title: "20 groups on 40 quiet topics: latency and CPU, against Apache Kafka",
    load: () => import("./steady/services.ts"),
    minutesMax: 8,
  },
  stream: {
    subject: "Kafka clients",
    title: "three groups on one busy topic: latency and CPU, against Apache Kafka",
    load: () => import("./steady/stream.ts"),
    minutesMax: 8,
  },
  "kafka-start": {
    subject: "Kafka clients",
    title: "the start and memory of our server, against Apache Kafka; a test server with kafkajs",
    load: () => import("./kafka/kafka-start.ts"),
    minutesMax: 5,
  },
  "kafka-groups": {
    subject: "Kafka clients",
    title: "1,000 consumer groups, and one with 1,000 members",
    load: () => import("./kafka/kafka-groups.ts"),
    minutesMax: 5,
  },
  "kafka-join": {
    subject: "Kafka clients",
    title: "a member joins a group with group.protocol=consumer, against Apache Kafka",
    load: () => import("./kafka/kafka-join.ts"),
    minutesMax: 8,
  },
  "kafka-transactions": {
    subject: "Kafka clients",
    title: "commits of Kafka's Java client, against Apache Kafka with and without fsync",
    load: () => import("./kafka/kafka-transactions.ts"),
    minutesMax: 8,
  },
  "kafka-commits": {
    subject: "Kafka clients",
    title: "offset commits on one connection, against Apache Kafka",
    load: () => import("./kafka/kafka-commits.ts"),
    minutesMax: 5,
  },
  "kafka-small-cpu": {
    subject: "Kafka clients",
    title: "the server's CPU time per unbatched record, against release 0.8.0",
    load: () => import("./kafka/kafka-small-cpu.ts"),
    minutesMax: 5,
  },
  compaction: {
    subject: "Retention and compaction",
    title: "compaction of 1 GB: time, memory, space and reads, against Apache Kafka",
    load: () => import("./kafka/compaction.ts"),
    minutesMax: 8,
  },
  schemas: {
    subject: "Schemas",
    title: "validated batches against others; schema lookups, against node:http alone",
    load: () => import("./kafka/schemas.ts"),
    minutesMax: 5,
  },
  "open-log": {
    subject: "Topics and storage",
    title: "opening a log of 1 GB or (--full) 10 GB: time and memory",
    load: () => import("./embedded/open-log.ts"),
    minutesMax: 15,
  },
  "tail-latency": {
    subject: "Single server",
    title: "from a producer to a consumer at the tail, against a sync and a round trip",
    load: () => import("./server/tail-latency.ts"),
    minutesMax: 5,
  },
  "topics-produce": {
    subject: "Topics and storage",
    title: "appends to a server with 10,000 topics, against one with none or one",
    load: () => import("./topics/topics-produce.ts"),
    minutesMax: 5,
  },
  "topics-read": {
    subject: "Topics and storage",
    title: "a small topic in 1 GB and (--full) 10 GB of others, against reads of the files",
    load: () => import("./topics/topics-read.ts"),
    minutesMax: 10,
  },
  "topics-wide": {
    subject: "Topics and storage",
    title: "reading 1,024 partitions, against 32 with the same records",
    load: () => import("./topics/topics-wide.ts"),
    minutesMax: 2,
  },
  "topics-open": {
    subject: "Topics and storage",
    title: "opening 1 GB or (--full) 10 GB with 10,000 topics, against a log without topics",
    load: () => import("./topics/topics-open.ts"),
    minutesMax: 15,
  },
  "topics-many": {
    subject: "Topics and storage",
    title: "100,000 single-record topics, against one topic",
    load: () => import("./topics/topics-many.ts"),
    minutesMax: 5,
  },
  "topics-turns": {
    subject: "Topics and storage",
    title: "the longest turn of the event loop during ordinary work, with 99,000 topics",
    load: () => import("./topics/topics-turns.ts"),
    minutesMax: 10,
  },
  "topics-reclaim": {
    subject: "Retention and compaction",
    title: "expired records behind a topic that is kept: appends while their space is given back",
    load: () => import("./topics/topics-reclaim.ts"),
    minutesMax: 15,
  },
  "topics-expiry": {
    subject: "Retention and compaction",
    title:
      "a busy topic with a retention of 10 s beside permanent records: disk use for five minutes",
    load: () => import("./topics/topics-expiry.ts"),
    minutesMax: 12,
  },
  "cluster-produce": {
    subject: "Replication",
    title: "three replicas on this machine, against one, and NATS JetStream with three",
    load: () => import("./cluster/cluster-produce.ts"),
    minutesMax: 5,
  },
  "cluster-calls": {
    subject: "Replication",
    title: "client.produce() with three replicas on this machine, against one",
    load: () => import("./cluster/cluster-calls.ts"),
    minutesMax: 5,
  },
  "cluster-catch-up": {
    subject: "Replication",
    title: "the latency of producers while a follower catches up a million records",
    load: () => import("./cluster/cluster-catch-up.ts"),
    minutesMax: 5,
  },
  "cluster-slow-reads": {
    subject: "Replication",
    title: "appends and short reads while 50 consumers catch up from a slow disk; needs strace",
    load: () => import("./cluster/cluster-slow-reads.ts"),
    minutesMax: 8,
  },
  "fair-writers": {
    subject: "Replication",
    title:
      "a small append and a commit beside a backfill at 50 MB/s, against Apache Kafka; needs gcc",
    load: () => import("./neighbours/fair-writers.ts"),
    minutesMax: 12,
  },
  "backfill-cluster": {
    subject: "Replication",
    title: "a backfill with distant followers, and while a server joins; needs gcc",
    load: () => import("./neighbours/backfill-cluster.ts"),
    minutesMax: 5,
  },
  "distant-bursts": {
    subject: "Replication",
    title: "large appends between small ones with distant followers, against release 0.7.0",
    load: () => import("./neighbours/distant-bursts.ts"),
    minutesMax: 3,
  },
  "memory-256": memoryRow(256),
  "memory-512": memoryRow(512),
  "memory-1024": memoryRow(1024),
  "memory-soak": {
    subject: "Memory",
    title:
      "with --full, three servers with 256 MiB each for an hour and 20 GB: their peak, and leaks",
    load: () => import("./memory/soak.ts"),
    minutesMax: 150,
  },
  "cluster-tails": {
    subject: "Replication",
    title: "the leader's event loop while 10,000 streams follow the log there",
    load: () => import("./cluster/cluster-tails.ts"),
    minutesMax: 3,
  },
  backup: {
    subject: "Backups and tiered storage",
    title: "backup and restore, against copying the files with SHA-256",
    load: () => import("./archive/backup.ts"),
    minutesMax: 8,
  },
  "archive-appends": {
    subject: "Backups and tiered storage",
    title: "appends with an archive and with a store that hangs; the archive lag",
    load: () => import("./archive/archive-appends.ts"),
    minutesMax: 8,
  },
  tiering: {
    subject: "Backups and tiered storage",
    title: "cold reads, and a start and a join with twenty times the disk",
    load: () => import("./archive/tiering.ts"),
    minutesMax: 8,
  },
  years: {
    subject: "Retention and compaction",
    title:
      "files, memory, start, join, archive and restore after a hundred times the expired traffic",
    load: () => import("./archive/years.ts"),
    minutesMax: 15,
  },
  "archive-memory": {
    subject: "Backups and tiered storage",
    title: "memory of backup, restore and server; with --full, 10 GB against 1 GB",
    load: () => import("./archive/archive-memory.ts"),
    minutesMax: 25,
  },
  "background-compaction": {
    subject: "Background work",
    title: "a round of compaction: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-compaction.ts"),
    minutesMax: 6,
  },
  "background-replay": {
    subject: "Background work",
    title: "a cold replay: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-replay.ts"),
    minutesMax: 6,
  },
  "background-backlog": {
    subject: "Background work",
    title: "single-record catch-up: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-backlog.ts"),
    minutesMax: 6,
  },
  "background-archive": {
    subject: "Background work",
    title: "uploads to the archive: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-archive.ts"),
    minutesMax: 6,
  },
  "background-merges": {
    subject: "Background work",
    title: "merges of segments: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-merges.ts"),
    minutesMax: 6,
  },
  "background-sorting": {
    subject: "Background work",
    title: "sorting beside 20,000 single-record appends a second; reads of ten times the backlog",
    load: () => import("./background/background-sorting.ts"),
    minutesMax: 14,
  },
  "background-sorting-cost": {
    subject: "Background work",
    title: "disk writes and CPU time of sorting, with few, just enough and only small batches",
    load: () => import("./background/background-sorting-cost.ts"),
    minutesMax: 14,
  },
};
