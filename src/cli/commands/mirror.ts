import type { Command } from "commander";
import { DEFAULT_TOPIC, ProglogError } from "../../base/index.ts";
import type { Client } from "../../client/index.ts";
import {
  addTopicArgument,
  connectToFollow,
  partitionsOption,
  serverAddress,
  timeoutOption,
  topicOf,
  wholeNumber,
} from "../client-options.ts";
import type { ConnectionOptions, PartitionsChoice } from "../client-options.ts";
import { Lag } from "../mirror/lag.ts";
import { PartitionMirror, producerNameOf } from "../mirror/partition-mirror.ts";
import { compactedIn, noticeOfRounds } from "../mirror/resume.ts";
import { TopicMirror } from "../mirror/topic-mirror.ts";
import { counted } from "../output/counted.ts";
import type { Context, Run } from "../run.ts";
import { addTlsOptions } from "../tls-options.ts";
import {
  findTopic,
  noticeOfAppendTimes,
  noticeOfOtherTopics,
  partitionsInWords,
} from "../topic-shape.ts";

interface MirrorOptions extends ConnectionOptions, PartitionsChoice {
  readonly from: string;
  readonly to: string;
  readonly untilEnd?: boolean;
  readonly shift?: readonly number[];
  readonly name?: string;
}

interface Clusters {
  readonly original: Client;
  readonly mirrored: Client;
}

export function define(command: Command, run: Run): void {
  addTlsOptions(command);
  addTopicArgument(command);
  command
    .addOption(partitionsOption("copy only this partition, from 0 (default: all)"))
    .requiredOption(
      "--from <host:port,…>",
      "RPC addresses of one or more servers of the cluster to copy",
      serverAddress,
    )
    .requiredOption(
      "--to <host:port,…>",
      "RPC addresses of one or more servers of the mirror",
      serverAddress,
    )
    .option("--until-end", "stop at the current end of the log instead of waiting for new records")
    .option(
      "--shift <offsets>",
      "offset in the log that becomes offset 0 of the mirror, for each partition, like 5,0,12; use the same value at every start (default: 0)",
      (text) => text.split(",").map(wholeNumber(0)),
    )
    .option(
      "--name <name>",
      "name of the producer that writes to the mirror; a second process with the same name and certificate ends the first (default: one for each partition)",
    )
    .addOption(timeoutOption())
    .option("--json", "print the result as a JSON object")
    .addHelpText(
      "after",
      "\nEach record is appended to the mirror at the offset that it has in the log, or not at all. So\n" +
        "mirroring resumes after any stop, never copies a record twice, and ends with an error if another\n" +
        "client appends to the mirror. If the log no longer begins at offset 0, use --shift. A record\n" +
        "without a time gets the time at which it is copied.\n\n" +
        "A missing topic is created with the partitions and settings of the original, and gets the partitions\n" +
        "that are added there. With an access list, both need the permission administer for the topic.",
    )
    .action(async (_topic: unknown, options: MirrorOptions) => {
      await run(options, (context) => mirror(context, options));
    });
}

async function mirror(context: Context, options: MirrorOptions): Promise<undefined> {
  const { topic = DEFAULT_TOPIC, partition } = options;
  await using original = await connectToFollow(context, options.from, options);
  await using mirrored = await connectToFollow(context, options.to, options);
  const clusters = { original, mirrored };
  if (options.topic === undefined) {
    await noticeOfOtherTopics(context, original, "run one mirror for each topic");
  }
  const partitions =
    typeof partition === "number" || topic === DEFAULT_TOPIC
      ? [await mirrorPartition(context, clusters, options)]
      : await mirrorTopic(context, clusters, topic, options);
  // Before the start, no offsets are known.
  if (partitions[0]?.from === undefined) context.signal.throwIfAborted();
  summarize(context, topic, partitions);
  // The mirror lacks records, which a script must not take for a success.
  if (options.untilEnd === true) context.signal.throwIfAborted();
  return undefined;
}

async function mirrorPartition(
  context: Context,
  { original, mirrored }: Clusters,
  options: MirrorOptions,
): Promise<PartitionMirror> {
  const { signal, json, terminal } = context;
  const { topic = DEFAULT_TOPIC, shift: [shift = 0, ...others] = [], untilEnd = false } = options;
  if (others.length > 0) {
    throw new ProglogError("INVALID_ARGUMENT", "--shift has several offsets, for one partition");
  }
  const partition = typeof options.partition === "number" ? options.partition : 0;
  const choice = partition === 0 && topic === DEFAULT_TOPIC ? {} : { ...options, partition };
  const source = topicOf(original, choice);
  // The partition of a new topic is 0, so others must be created before.
  const target = topicOf(mirrored, choice, partition === 0);
  if (topic !== DEFAULT_TOPIC) {
    // The copy itself reports the error, if it has one too.
    const [before, found] = await Promise.all(
      [original, mirrored].map((each) => findTopic(each, topic, signal).catch(() => undefined)),
    );
    if (found !== undefined) noticeOfAppendTimes(context, found);
    const end = found?.partitions[partition]?.next ?? 0;
    if (before !== undefined && end > 0) {
      noticeOfRounds(context, before, (at) => (at === partition ? end + shift : Infinity));
    }
  }
  const copy = new PartitionMirror(
    {
      source,
      target,
      shift,
      shiftFlag: String,
      isCompacted: compactedIn(original, mirrored, topic),
    },
    options.name ?? producerNameOf({ topic, partition }),
  );
  await using lag = new Lag(terminal.progress(), async () => {
    const { next, stable = next } = await source.offsets({ signal });
    return `at offset ${copy.next}, ${Math.max(0, stable - copy.next)} behind`;
  });
  lag.start();
  const onStart = (from: number): void => {
    if (!json) terminal.say(`mirroring from offset ${from}`);
  };
  await copy.copy({ follow: !untilEnd, isComplete: untilEnd, signal, onStart });
  return copy;
}

async function mirrorTopic(
  context: Context,
  { original, mirrored }: Clusters,
  topic: string,
  { shift: shifts = [], name: producerName, untilEnd = false }: MirrorOptions,
): Promise<readonly PartitionMirror[]> {
  const options = { original, mirrored, topic, shifts, producerName, follow: !untilEnd };
  const copy = new TopicMirror(context, options);
  await using lag = new Lag(
    context.terminal.progress(),
    async () => `${counted(await copy.behind(), "record")} behind`,
  );
  lag.start();
  await copy.run();
  return copy.partitions;
}

function summarize(
  { out, json, terminal }: Context,
  topic: string,
  mirrors: readonly PartitionMirror[],
): void {
  const partitions = mirrors.map(({ from, next }, partition) => ({ partition, from, next }));
  // As before whole topics were copied, `from` and `next` are those of the first partition.
  const { from, next } = partitions[0] ?? {};
  const copied = mirrors.reduce((sum, each) => sum + each.copied, 0);
  const records = counted(copied, "record");
  if (json) out.json(mirrors.length === 1 ? { from, next } : { from, next, partitions });
  else if (mirrors.length === 1) terminal.say(`mirrored ${records}, up to offset ${next}`);
  else terminal.say(`mirrored ${records} in ${partitionsInWords(mirrors.length)} of ${topic}`);
}
