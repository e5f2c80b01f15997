/** The leader epochs of a server that restarts three times. The responses name each epoch by the run that had it. */
import { readBatchHeader, splitBatches } from "../../../src/base/index.ts";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import type { TestServer } from "../../../src/clients/test-server/index.ts";
import {
  DELETE_RECORDS,
  DESCRIBE_TOPIC_PARTITIONS,
  FETCH,
  LIST_OFFSETS,
  METADATA,
  OFFSET_FOR_LEADER_EPOCH,
} from "../../../src/protocols/kafka/messages/index.ts";
import { deletion } from "./ask-records.ts";
import { Interview } from "./interview.ts";
import type { Answers } from "./interview.ts";
import { append, batchOf, createTopic, FIRST_MS } from "./prepared.ts";

/** For each topic, the runs that append three records to it. */
const WRITTEN_IN: Readonly<Record<string, readonly number[]>> = {
  steady: [1, 3, 4],
  trimmed: [1, 3, 4],
  emptied: [1],
  idle: [1],
  late: [3],
  empty: [],
};
const TOPICS = Object.keys(WRITTEN_IN);
/** The first timestamp of each run, in seconds after `FIRST_MS`. The largest one is not in the last run. */
const SECONDS = [0, 10, 30, 20];
const SPECIAL_TIMES = [-1, -2, -3, -4, -5, -6];
const UNKNOWN_EPOCH = 1_000;

/** `restart` starts the server, after stopping it if it runs, and resolves with its address. */
export async function interviewAboutEpochs(restart: () => Promise<string>): Promise<Answers> {
  const epochs: number[] = [];
  let interview!: Interview;
  for (const [at, seconds] of SECONDS.entries()) {
    interview = new Interview(await restart());
    for (const name of TOPICS) {
      if (at === 0) await createTopic(interview, name);
      await untilLed(interview, name, epochs.at(-1));
      if (WRITTEN_IN[name]?.includes(at + 1) === true) {
        await append(interview, name, batchOf(3, FIRST_MS + 1_000 * seconds));
      }
    }
    const { topics } = await interview.prepare(METADATA, 12, { topics: [{ name: "steady" }] });
    epochs.push(topics[0]?.partitions[0]?.leaderEpoch ?? -1);
  }
  await interview.prepare(DELETE_RECORDS, 2, deletion("trimmed", 4));
  await interview.prepare(DELETE_RECORDS, 2, deletion("emptied", 3));
  const answers: Record<string, unknown> = {};
  for (const name of TOPICS) {
    for (const [question, answer] of await askAbout(interview, name, epochs)) {
      answers[`${question} of ${name}`] = answer;
    }
  }
  return answers;
}

/** `interviewAboutEpochs` with a proglog server on this directory. */
export async function interviewOurEpochs(dataDir: string): Promise<Answers> {
  let server: TestServer | undefined;
  try {
    return await interviewAboutEpochs(async () => {
      await server?.close();
      server = await startTestServer({ dataDir });
      return server.kafka;
    });
  } finally {
    await server?.close();
  }
}

function offsetAt(name: string, timestamp: number, currentLeaderEpoch = -1): object {
  return { topics: [{ name, partitions: [{ partitionIndex: 0, timestamp, currentLeaderEpoch }] }] };
}

function untilLed(interview: Interview, name: string, previousEpoch = -1): Promise<void> {
  return interview.until(LIST_OFFSETS, 6, offsetAt(name, -1), ({ topics }) => {
    return (topics[0]?.partitions[0]?.leaderEpoch ?? -1) > previousEpoch;
  });
}

async function askAbout(
  interview: Interview,
  name: string,
  epochs: readonly number[],
): Promise<Map<string, unknown>> {
  const answers = new Map<string, unknown>();
  const nameOf = (epoch = NaN): string =>
    epochs.includes(epoch) ? `run ${epochs.indexOf(epoch) + 1}` : `epoch ${epoch}`;
  const list = async (question: string, request: object): Promise<void> => {
    const { topics } = await interview.prepare(LIST_OFFSETS, 11, request);
    const { errorCode, offset, leaderEpoch } = topics[0]?.partitions[0] ?? {};
    answers.set(`ListOffsets ${question}`, { errorCode, offset, epoch: nameOf(leaderEpoch) });
  };
  for (const time of SPECIAL_TIMES) await list(`at ${time}`, offsetAt(name, time));
  for (const seconds of [1, 21, 99]) {
    await list(`after ${seconds} s`, offsetAt(name, FIRST_MS + 1_000 * seconds));
  }
  await list("with an old epoch", offsetAt(name, -2, epochs[0]));

  for (const epoch of [-1, ...epochs, UNKNOWN_EPOCH]) {
    const request = {
      topics: [{ topic: name, partitions: [{ partition: 0, leaderEpoch: epoch }] }],
    };
    const { topics } = await interview.prepare(OFFSET_FOR_LEADER_EPOCH, 4, request);
    const { errorCode, endOffset, leaderEpoch } = topics[0]?.partitions[0] ?? {};
    const answer = { errorCode, endOffset, epoch: nameOf(leaderEpoch) };
    answers.set(`OffsetForLeaderEpoch for ${nameOf(epoch)}`, answer);
  }

  const described = await interview.prepare(DESCRIBE_TOPIC_PARTITIONS, 0, { topics: [{ name }] });
  answers.set("DescribeTopicPartitions", nameOf(described.topics[0]?.partitions[0]?.leaderEpoch));

  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000_000 }];
  const request = { maxWaitMs: 0, minBytes: 0, topics: [{ topic: name, partitions }] };
  const { responses } = await interview.prepare(FETCH, 12, request);
  const batches = splitBatches(responses[0]?.partitions[0]?.records ?? new Uint8Array());
  answers.set(
    "Fetch",
    batches.map((batch) => nameOf(readBatchHeader(batch).leaderEpoch)),
  );
  return answers;
}
