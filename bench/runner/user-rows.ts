/** A row that `docs/performance.md` shows to users. */
export interface UserRow {
  /** Its name in the table of a run. */
  readonly row: string;
  readonly what: string;
  /** What the limit of the row is; empty if it has none, or if that is another figure of proglog. */
  readonly against: string;
}

export const USER_ROWS: readonly UserRow[] = [
  {
    row: "3 replicas, Kafka's client, produce",
    what: "three servers, Kafka's Java client appends",
    against: "three of Kafka, with fsync",
  },
  {
    row: "3 replicas, Kafka's client, append to consumer, p99",
    what: "three servers, append to consumer at 10,000 records/s, p99",
    against: "three of Kafka, with fsync",
  },
  {
    row: "start until the first record of Kafka's client, against Kafka",
    what: "start of a server until the first record",
    against: "Kafka",
  },
  {
    row: "startTestServer() until the first record of kafkajs",
    what: "the same by `startTestServer()`, without Node's start and imports",
    against: "",
  },
  { row: "memory at rest, against Kafka", what: "memory at rest", against: "Kafka" },
  {
    row: "Kafka's client, produce, 100 B, against Kafka with an fsync per append",
    what: "Kafka's Java client appends",
    against: "Kafka with an fsync per append",
  },
  {
    row: "Kafka's client, produce, 100 B, against Kafka without fsync",
    what: "Kafka's Java client appends",
    against: "Kafka without fsync, its default",
  },
  {
    row: "Kafka's client, consume, 100 B, against Kafka",
    what: "Kafka's Java client reads",
    against: "Kafka",
  },
  {
    row: "Kafka's client, produce, 1 KiB with retention, against Kafka with an fsync per append",
    what: "Kafka's Java client appends 1 KiB to 12 partitions, with retention",
    against: "Kafka with an fsync per append",
  },
  {
    row: "Kafka's client, produce, 1 KiB with retention, against Kafka without fsync",
    what: "Kafka's Java client appends 1 KiB to 12 partitions, with retention",
    against: "Kafka without fsync, its default",
  },
  {
    row: "3 replicas, Kafka's client, produce, 1 KiB with retention",
    what: "three servers, Kafka's Java client appends 1 KiB to 12 partitions, with retention",
    against: "three of Kafka, with fsync",
  },
  {
    row: "Kafka's client, consume, 1 KiB, against Kafka",
    what: "Kafka's Java client reads 1 KiB from 12 partitions, in large batches",
    against: "Kafka",
  },
  {
    row: "Kafka's client, backlog of single records, one of 10 topics",
    what: "Kafka's Java client reads one of 10 topics, in batches of one record",
    against: "Kafka",
  },
  {
    row: "Kafka's client, backlog of single records, all topics",
    what: "Kafka's Java client reads all 10 topics, in batches of one record",
    against: "Kafka",
  },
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
    what: "`client.produce()` from 64 loops",
    against: "Redis `XADD`",
  },
  {
    row: "client.produce(), 1 loop, p50",
    what: "one `client.produce()` at a time, p50",
    against: "an fsync and a gRPC round trip",
  },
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
    against: "BullMQ, without order by key",
  },
  {
    row: "consumer, publish to handler, against BullMQ, p50",
    what: "from append to handler, p50",
    against: "BullMQ",
  },
  {
    row: "schedule, 64 loops, against BullMQ",
    what: "`produce()` with a delay from 64 loops",
    against: "BullMQ",
  },
  {
    row: "release, scattered, against BullMQ",
    what: "release of delayed records, scattered among a million",
    against: "BullMQ",
  },
  {
    row: "first release after the leader's kill, 1000000 pending",
    what: "first release after `kill -9` of the leader, a million pending",
    against: "",
  },
  {
    row: "memory for 10000000 pending records",
    what: "further memory with ten million pending records",
    against: "",
  },
  {
    row: "POST /v1/records, 64 connections",
    what: "`POST /v1/records`, 64 connections",
    against: "`node:http` that stores nothing",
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
  {
    row: "tail latency produce to consumer, p99",
    what: "from append to consumer at 1,000 records/s, p99",
    against: "a call with an fsync",
  },
  {
    row: "3 replicas, ProduceBatches, durable on a majority",
    what: "three servers, `client.producer()`",
    against: "",
  },
  {
    row: "3 replicas, client.produce(), 1 loop, p50",
    what: "three servers, one `client.produce()` at a time, p50",
    against: "",
  },
  {
    row: "embedded append, 100 B x 500, fsync per batch",
    what: "`openLog`, batches of 500",
    against: "plain writes with an fsync",
  },
  {
    row: "open 10 GB after kill -9",
    what: "open 10 GB after `kill -9`, from the page cache",
    against: "",
  },
  {
    row: "100 records of a topic in 10 GB, from the disk",
    what: "read 100 records of a topic, scattered over 10 GB",
    against: "100 random reads of the disk",
  },
];
