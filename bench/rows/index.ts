import type { Row } from "../support/row.ts";

/** The headings of the tables in `bench/README.md`, in order. */
export const SUBJECTS = [
  "Single server",
  "Replication",
  "Kafka clients",
  "Job queues",
  "Topics and storage",
  "Backups and tiered storage",
  "Background work",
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
  | "embedded-append"
  | "produce-calls"
  | "http-calls"
  | "peers"
  | "consumers"
  | "consumers-latency"
  | "job-ids"
  | "jobs-cpu"
  | "lone-arrivals"
  | "lone-fsyncs"
  | "lone-calls"
  | "delays"
  | "delays-pending"
  | "kafka"
  | "kib-produce"
  | "kib-read"
  | "backlog"
  | "sink"
  | "services"
  | "stream"
  | "kafka-start"
  | "kafka-small-cpu"
  | "open-log"
  | "tail-latency"
  | "topics-produce"
  | "topics-read"
  | "cluster-produce"
  | "cluster-calls"
  | "distant-bursts"
  | "backup"
  | "tiering"
  | "background-replay"
  | "background-sorting-cost";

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
    title: "CPU time per unbatched record, against the last release and three Kafka brokers",
    load: () => import("./leader/leader-small.ts"),
    minutesMax: 12,
  },
  "leader-spread": {
    subject: "Replication",
    title: "main threads with 10 groups on the followers, against no groups and the last release",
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
  "job-ids": {
    subject: "Job queues",
    title: "enqueueing and handling with jobId, against BullMQ with and without fsync",
    load: () => import("./consumers/job-ids.ts"),
    minutesMax: 8,
  },
  "jobs-cpu": {
    subject: "Job queues",
    title: "the CPU time of enqueueing and handling, against the last release",
    load: () => import("./consumers/jobs-cpu.ts"),
    minutesMax: 6,
  },
  "lone-arrivals": {
    subject: "Job queues",
    title:
      "5 and 50 jobs a second: latency and server CPU time, against the last release and BullMQ",
    load: () => import("./lone-jobs/lone-arrivals.ts"),
    minutesMax: 8,
  },
  "lone-fsyncs": {
    subject: "Job queues",
    title: "fsyncs per job at 4 jobs a second, against the last release and BullMQ; needs strace",
    load: () => import("./lone-jobs/lone-fsyncs.ts"),
    minutesMax: 6,
  },
  "lone-calls": {
    subject: "Job queues",
    title: "one job at a time: rates and CPU time, against the last release and BullMQ",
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
  "kafka-small-cpu": {
    subject: "Kafka clients",
    title: "the server's CPU time per unbatched record, against the last release",
    load: () => import("./kafka/kafka-small-cpu.ts"),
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
  "distant-bursts": {
    subject: "Replication",
    title: "large appends between small ones with distant followers, against the last release",
    load: () => import("./cluster/distant-bursts.ts"),
    minutesMax: 3,
  },
  backup: {
    subject: "Backups and tiered storage",
    title: "backup and restore, against copying the files with SHA-256",
    load: () => import("./archive/backup.ts"),
    minutesMax: 8,
  },
  tiering: {
    subject: "Backups and tiered storage",
    title: "cold reads, and a start and a join with twenty times the disk",
    load: () => import("./archive/tiering.ts"),
    minutesMax: 8,
  },
  "background-replay": {
    subject: "Background work",
    title: "a cold replay: append p99 against a second server, and the event loop's time",
    load: () => import("./background/background-replay.ts"),
    minutesMax: 6,
  },
  "background-sorting-cost": {
    subject: "Background work",
    title: "disk writes and CPU time of sorting, with few, just enough and only small batches",
    load: () => import("./background/background-sorting-cost.ts"),
    minutesMax: 14,
  },
};
