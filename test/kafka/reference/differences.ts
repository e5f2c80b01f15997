/**
 * Where proglog answers differently from Apache Kafka 4.4.0, and why. Each pair is Kafka's value and ours.
 *
 * When a test reports a listed difference that does not occur any more, delete it here.
 */
import { ANY } from "./compare.ts";
import type { Reason } from "./compare.ts";
import { FIRST_MS } from "./prepared.ts";

type Fields = Reason["differences"][string];

/** The same fields in the answers to several questions. */
function each(questions: readonly string[], fields: Fields): Reason["differences"] {
  return Object.fromEntries(questions.map((question) => [question, fields]));
}

function versions(question: string, from: number, to: number): string[] {
  return Array.from({ length: to - from + 1 }, (_, n) => `${question} (version ${from + n})`);
}

const CONNECTIONS: readonly Reason[] = [
  {
    reason: "There are no share groups, delegation tokens and inner APIs.",
    differences: each(versions("ApiVersions", 0, 5), { others: [ANY, []] }),
  },
  {
    reason: "Quotas limit only the byte rates of users and client ids.",
    differences: each(
      ["AlterClientQuotas of an address", "AlterClientQuotas of the request time"],
      {
        errorCode: [0, 42],
      },
    ),
  },
  {
    reason: "Kafka reads these lists into maps, which drop a repeated element.",
    differences: {
      "AlterClientQuotas with two users": {
        errorCode: [0, 42],
        entity: [[{ entityType: "user", entityName: "bob" }], ANY],
      },
      "AlterClientQuotas with a repeated entity": {
        entries: [
          [
            {
              errorCode: 42,
              errorMessage: "a text",
              entity: [{ entityType: "user", entityName: "ann" }],
            },
          ],
          ANY,
        ],
      },
    },
  },
  {
    reason: "Users are in a file.",
    differences: { AlterUserScramCredentials: { errorCode: [0, 44] } },
  },
  {
    reason: "Kafka's text only repeats the code.",
    differences: each(versions("ElectLeaders", 0, 2), { errorMessage: ["a text", null] }),
  },
  {
    reason: "The names of clients are not used, so they are not checked.",
    differences: {
      "ApiVersions without a name of the client": { errorCode: [42, 0], missing: [ANY, []] },
    },
  },
  {
    reason:
      "A topic that is created on first use exists at once, and the client need not ask again.",
    differences: {
      "Metadata of a topic to create": { errorCode: [3, 0], partitions: [[], ANY] },
    },
  },
  {
    reason: "The size of the disk is not told to clients.",
    differences: each(
      [...versions("DescribeLogDirs", 4, 5), "DescribeLogDirs of an unknown topic"],
      {
        totalBytes: ["a size", null],
        usableBytes: ["a size", null],
      },
    ),
  },
];

const LATER_EPOCH =
  "An epoch above the current one ends at the high watermark. Otherwise librdkafka would discard offsets that were copied from another cluster with their epochs.";

const RECORDS: readonly Reason[] = [
  {
    reason: "An old client gets an error that names the cause, and not a closed connection.",
    differences: each(versions("Produce", 0, 2), { answer: ["the connection is closed", ANY] }),
  },
  {
    reason:
      "A batch that can never be accepted gets an error after which clients do not repeat it.",
    differences: { "Produce a later format": { errorCode: [2, 87] } },
  },
  {
    reason: "The error of a batch that cannot be decompressed names the cause.",
    differences: {
      "Produce bytes that are not compressed with gzip": { errorCode: [-1, 87] },
      "Produce bytes that are not compressed with unknown": { errorCode: [-1, 76] },
    },
  },
  {
    reason: "Batches with snappy, lz4 and zstd are stored as they came, without decompression.",
    differences: each(
      ["snappy", "lz4", "zstd"].map(
        (codec) => `Produce bytes that are not compressed with ${codec}`,
      ),
      { errorCode: [-1, 0], baseOffset: [-1, ANY] },
    ),
  },
  {
    reason: "Records can have any time. Kafka refuses those more than an hour ahead.",
    differences: {
      "Produce a time in two hours": {
        errorCode: [32, 0],
        baseOffset: [-1, ANY],
        recordErrors: [ANY, []],
        errorMessage: ["a text", null],
      },
    },
  },
  {
    reason: "Clients take 46 as success. After 45, they would send the records a second time.",
    differences: { "Produce the sixth last batch again": { errorCode: [45, 46] } },
  },
  {
    reason: "The time is that of the records, and the client knows it.",
    differences: each(
      [
        "Produce a batch again",
        "Produce the fifth last batch again",
        "Produce again in a transaction (version 9)",
      ],
      {
        logAppendTimeMs: [ANY, -1],
      },
    ),
  },
  {
    reason: "Clients read the start of the log only from an answer without an error.",
    differences: each(
      [
        "Produce an offset that is not 0",
        "Produce a wrong number of records",
        "Produce a wrong last offset",
        "Produce a count of 0 records",
        "Produce a negative number of records",
        "Produce a control batch",
        "Produce bytes that are not compressed with gzip",
        "Produce bytes that are not compressed with unknown",
        "Produce the sixth last batch again",
        "Produce a batch after a gap",
        "Produce a higher epoch that does not begin with 0",
        "Produce the earlier epoch",
        "Produce after a gap in a transaction (version 9)",
        "Produce a plain batch in a transaction (version 9)",
        "Produce that begins without sequence 0 (version 12)",
        "Produce that continues the sequence in a new epoch (version 12)",
      ],
      { logStartOffset: [0, -1] },
    ),
  },
  {
    reason:
      "A fetch session belongs to its connection, so that no other client can use or close it.",
    differences: {
      "Fetch session, reconnecting: continue on another connection": {
        errorCode: [0, 70],
        sessionId: ["a session", null],
      },
      "Fetch session, ownership: continue on the first connection": {
        errorCode: [70, 0],
        sessionId: [null, "a session"],
      },
    },
  },
  {
    reason: "A connection keeps one set of partitions, so any full fetch closes its session.",
    differences: {
      "Fetch session, sharing: continue after it": {
        errorCode: [0, 70],
        sessionId: ["a session", null],
      },
    },
  },
  {
    reason:
      "The id of a deleted topic is unknown in a session too. Clients refresh their metadata after each of these errors.",
    differences: {
      "Fetch session, deletion-by-id: the topic is deleted": { errorCode: [3, 100] },
      "Fetch session, deletion-by-id: the topic is recreated": { errorCode: [103, 100] },
    },
  },
  {
    reason: "Consumers detect a truncation with OffsetForLeaderEpoch, and no broker fetches here.",
    differences: {
      "Fetch with a last epoch": {
        errorCode: [1, 0],
        highWatermark: [-1, 6],
        lastStableOffset: [-1, 6],
        logStartOffset: [-1, 0],
        records: [[], ANY],
      },
    },
  },
  {
    reason: LATER_EPOCH,
    differences: {
      "OffsetForLeaderEpoch after all epochs": {
        leaderEpoch: [null, "an epoch"],
        endOffset: [-1, 6],
      },
    },
  },
];

const TOPICS: readonly Reason[] = [
  {
    reason: "Names of metrics do not contain names of topics, so . and _ are different characters.",
    differences: {
      "CreateTopics whose name differs only in . and _": {
        errorCode: [17, 0],
        errorMessage: ["a text", null],
        numPartitions: [-1, 1],
        replicationFactor: [-1, 1],
        configs: [[], "all settings"],
      },
    },
  },
  {
    reason: "The error names the cause.",
    differences: { "IncrementalAlterConfigs with an unknown operation": { errorCode: [-1, 40] } },
  },
];

const ODD_END = {
  partitionIndex: 0,
  errorCode: 0,
  timestamp: -1,
  offset: 3,
  leaderEpoch: "an epoch",
};
const ODD_COMMIT = {
  partitionIndex: 0,
  committedOffset: 3,
  committedLeaderEpoch: -1,
  metadata: "text",
  errorCode: 0,
};

const UNUSUAL: readonly Reason[] = [
  {
    reason: "A repeated name gets one answer, so that a short request cannot get a long one.",
    differences: {
      "DescribeConfigs of one topic twice": { length: [2, 1] },
      "DescribeGroups with one name twice": { length: [2, 1] },
      "FindCoordinator of one group twice": { length: [2, 1] },
      "OffsetFetch of one group twice": { length: [2, 1] },
      "OffsetFetch of one partition twice": {
        partitions: [[ODD_COMMIT, ODD_COMMIT], [ODD_COMMIT]],
      },
    },
  },
  {
    reason:
      "Answers about records have the topics and partitions of the request, as it lists them.",
    differences: {
      "Fetch one partition twice": { length: [1, 2] },
      "ListOffsets of one partition twice": { partitions: [ANY, [ODD_END, ODD_END]] },
      ...each(["Fetch no partition of a topic", "Produce to no partition"], {
        responses: [[], ANY],
      }),
      ...each(["ListOffsets of no partition", "OffsetCommit of no partition"], {
        topics: [[], ANY],
      }),
    },
  },
  {
    reason: "A negative limit counts as 0. Kafka fails with an unknown error.",
    differences: each(["Fetch with maxBytes -1", "Fetch -1 bytes of a partition"], {
      errorCode: [-1, 0],
      highWatermark: [-1, 3],
      lastStableOffset: [-1, 3],
      logStartOffset: [-1, 0],
      records: [[], ["0 to 1: 2"]],
    }),
  },
  {
    reason: "An empty name is a name like any other, except for the group of a member.",
    differences: {
      "OffsetDelete without a name of the group": { errorCode: [24, 0], topics: [[], ANY] },
      "JoinGroup with a protocol without a name": { protocolName: [null, ""] },
    },
  },
  {
    reason: "The name of a group has at most 8,000 characters.",
    differences: {
      "OffsetCommit to a group with a name of 9,000 characters": { errorCode: [0, 24] },
    },
  },
  {
    reason: "A topic cannot ask for more copies than there are servers.",
    differences: {
      'CreateTopics with min.insync.replicas="2"': { errorCode: [0, 40], shown: ["2", null] },
    },
  },
];

const BY_INIT = "after InitProducerId has aborted";
const NOT_FOUND: Fields = {
  timestamp: [ANY, -1],
  offset: [ANY, -1],
  leaderEpoch: ["an epoch", null],
};

const TRANSACTIONS: readonly Reason[] = [
  {
    reason: "A transactional id has at most 512 bytes.",
    differences: {
      "InitProducerId of a long id (version 4)": {
        errorCode: [0, 42],
        producerId: ["a producer", null],
        producerEpoch: [0, -1],
      },
    },
  },
  {
    reason:
      "The server leaves aborted batches out for `read_committed`, so clients need no list of them.",
    differences: {
      [`Fetch committed, ${BY_INIT} (version 12)`]: {
        abortedTransactions: [ANY, []],
        records: [ANY, ["2 to 2: 1"]],
      },
      "Fetch committed, after an abort (version 12)": {
        abortedTransactions: [ANY, []],
        records: [ANY, ["2 to 2: 1", "3 to 3: 1"]],
      },
    },
  },
  {
    reason:
      "A search by time finds only records that the consumer would get: no markers, and no aborted ones for `read_committed`.",
    differences: {
      ...each(
        [
          `ListOffsets uncommitted at -3, ${BY_INIT} (version 7)`,
          "ListOffsets uncommitted at -3, after a commit (version 7)",
          "ListOffsets committed at -3, after a commit (version 7)",
          "ListOffsets uncommitted at -3, after an abort (version 7)",
        ],
        { timestamp: [ANY, FIRST_MS + 1_000], offset: [ANY, 1] },
      ),
      "ListOffsets committed at -3, after an abort (version 7)": {
        timestamp: [ANY, FIRST_MS],
        offset: [3, 2],
      },
      ...each(
        [
          `ListOffsets committed at -3, ${BY_INIT} (version 7)`,
          `ListOffsets committed at ${FIRST_MS + 1_000}, ${BY_INIT} (version 7)`,
          `ListOffsets committed at ${FIRST_MS + 1_000}, after an abort (version 7)`,
        ],
        NOT_FOUND,
      ),
    },
  },
  {
    reason:
      "Kafka acknowledges the batch as a duplicate of the aborted one, and its records are lost.",
    differences: {
      "Produce a batch of the aborted transaction again (version 9)": {
        errorCode: [0, 45],
        baseOffset: [0, -1],
        logAppendTimeMs: [ANY, -1],
        logStartOffset: [0, -1],
      },
    },
  },
  {
    reason: "The offsets of groups are in no partition that a transaction would have to add.",
    differences: {
      "TxnOffsetCommit before AddOffsetsToTxn (version 3)": { errorCode: [48, 0] },
      "DescribeTransactions during a transaction (version 0)": {
        topics: [ANY, [{ topic: "txn-committed", partitions: [0] }]],
      },
    },
  },
  {
    reason: "Ids can be evicted early, and Flink must still be able to restore a checkpoint.",
    differences: Object.fromEntries(
      ["EndTxn of an unknown id", "EndTxn of another producer"].flatMap((question) => [
        [`${question} (version 1)`, { errorCode: [49, 47] }],
        [`${question} (version 2)`, { errorCode: [49, 90] }],
        [`${question} (version 5)`, { errorCode: [49, 90] }],
      ]),
    ),
  },
  {
    reason: "Only an open transaction has a start time.",
    differences: each(
      ["a commit", "an abort"].map((end) => `DescribeTransactions after ${end} (version 0)`),
      { transactionStartTimeMs: ["a time", null] },
    ),
  },
  {
    reason:
      "The epoch of the coordinator is the present term, and the error code of a partition needs no text.",
    differences: {
      "DescribeProducers during a transaction (version 0)": {
        coordinatorEpoch: [null, "an epoch"],
      },
      "DescribeProducers of unknown partitions (version 0)": { errorMessage: ["a text", null] },
    },
  },
];

export const REASONS: readonly Reason[] = [
  ...CONNECTIONS,
  ...RECORDS,
  ...TOPICS,
  ...UNUSUAL,
  ...TRANSACTIONS,
];

/** For the questions of `ask-epochs.ts`. */
export const EPOCH_REASONS: readonly Reason[] = [
  {
    reason: "A search for the largest timestamp does not find a deleted record.",
    differences: {
      "ListOffsets at -3 of emptied": { offset: [2, -1], epoch: ["run 1", "epoch -1"] },
    },
  },
  {
    reason: LATER_EPOCH,
    differences: Object.fromEntries(
      Object.entries({ steady: 9, trimmed: 9, emptied: 3, idle: 3, late: 3, empty: 0 }).map(
        ([topic, highWatermark]) => [
          `OffsetForLeaderEpoch for epoch 1000 of ${topic}`,
          { endOffset: [-1, highWatermark], epoch: ["epoch -1", "run 4"] },
        ],
      ),
    ),
  },
];
