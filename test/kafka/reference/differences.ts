/**
 * Where proglog answers differently from Apache Kafka 4.4.0, and why. Each pair is Kafka's value and ours.
 *
 * When a test reports a listed difference that does not occur any more, delete it here.
 */
import { ANY } from "./compare.ts";
import type { Reason } from "./compare.ts";

type Fields = Reason["differences"][string];

/** The same fields in the answers to several questions. */
function each(questions: readonly string[], fields: Fields): Reason["differences"] {
  return Object.fromEntries(questions.map((question) => [question, fields]));
}

function versions(question: string, from: number, to: number): string[] {
  return Array.from({ length: to - from + 1 }, (_, n) => `${question} (version ${from + n})`);
}

const NO_PERMISSIONS = -2147483648;

const CONNECTIONS: readonly Reason[] = [
  {
    reason: "There are no transactions, share groups, quotas, delegation tokens and inner APIs.",
    differences: each(versions("ApiVersions", 0, 3), { others: [ANY, []] }),
  },
  {
    reason: "The names of clients are not used, so they are not checked.",
    differences: {
      "ApiVersions without a name of the client": { errorCode: [42, 0], missing: [ANY, []] },
    },
  },
  {
    reason: "Permissions are those of our access list, which Kafka's operations cannot express.",
    differences: {
      "Metadata with permissions": {
        topicAuthorizedOperations: [ANY, NO_PERMISSIONS],
        clusterAuthorizedOperations: [ANY, NO_PERMISSIONS],
      },
      "DescribeGroups with permissions": { authorizedOperations: [ANY, NO_PERMISSIONS] },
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
    differences: each(["DescribeLogDirs (version 4)", "DescribeLogDirs of an unknown topic"], {
      ...{ totalBytes: ["a size", null], usableBytes: ["a size", null] },
    }),
  },
];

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
        ...{ errorCode: [32, 0], baseOffset: [-1, ANY] },
        ...{ recordErrors: [ANY, []], errorMessage: ["a text", null] },
      },
    },
  },
  {
    reason: "Clients take 46 as success. After 45, they would send the records a second time.",
    differences: { "Produce the sixth last batch again": { errorCode: [45, 46] } },
  },
  {
    reason: "The time is that of the records, and the client knows it.",
    differences: each(["Produce a batch again", "Produce the fifth last batch again"], {
      ...{ logAppendTimeMs: [ANY, -1] },
    }),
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
        "Produce a plain batch with the name of a transaction",
      ],
      { logStartOffset: [0, -1] },
    ),
  },
  {
    reason: "There are no transactions.",
    differences: {
      "InitProducerId for transactions": { errorCode: [16, 53] },
      "Produce a transactional batch": { errorCode: [19, 53] },
      "Produce a plain batch with the name of a transaction": {
        ...{ errorCode: [0, 53], baseOffset: [ANY, -1] },
      },
    },
  },
  {
    reason: "There are no fetch sessions: each request names all partitions.",
    differences: { "Fetch in a new session": { sessionId: ["a session", null] } },
  },
  {
    reason: "No committed record is ever replaced, so clients need not look for the place.",
    differences: {
      "Fetch with a last epoch": {
        ...{ errorCode: [1, 0], highWatermark: [-1, 6], lastStableOffset: [-1, 6] },
        ...{ logStartOffset: [-1, 0], records: [[], ANY] },
      },
      "OffsetForLeaderEpoch after all epochs": {
        ...{ leaderEpoch: [null, "an epoch"], endOffset: [-1, 6] },
      },
    },
  },
];

const TOPICS: readonly Reason[] = [
  {
    reason: "Names of metrics do not contain names of topics, so . and _ are different characters.",
    differences: {
      "CreateTopics whose name differs only in . and _": {
        ...{ errorCode: [17, 0], errorMessage: ["a text", null] },
        ...{ numPartitions: [-1, 1], replicationFactor: [-1, 1], configs: [[], "all settings"] },
      },
    },
  },
  {
    reason: "The error names the cause.",
    differences: { "IncrementalAlterConfigs with an unknown operation": { errorCode: [-1, 40] } },
  },
];

export const REASONS: readonly Reason[] = [...CONNECTIONS, ...RECORDS, ...TOPICS];
