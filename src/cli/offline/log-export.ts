import {
  ALL_PARTITIONS,
  DEFAULT_TOPIC,
  isInternalTopic,
  misconfigured,
  SCHEMAS_TOPIC,
  sourceIdOfDelayed,
} from "#base";
import type { Position } from "#clients/node";
import { connectTo } from "../client-options.ts";
import type { ClientOptions, PartitionsChoice } from "../client-options.ts";
import { EXIT } from "../exit-codes.ts";
import { notice } from "../output/notice.ts";
import { counted, partitionsInWords } from "../output/words.ts";
import type { Context } from "../run.ts";
import { DEFAULT_SHAPE, noticeOfDefault } from "../topic-shape.ts";
import type { TopicShape } from "../topic-shape.ts";
import { openOffline } from "./data-directory.ts";
import type { Mark } from "./export-marks.ts";
import { ClusterSource, DirectorySource } from "./export-source.ts";
import type { ExportFormat, ExportSource } from "./export-source.ts";

export interface ExportOptions extends ClientOptions, PartitionsChoice {
  readonly allTopics?: boolean;
  readonly from?: Position;
  readonly format: ExportFormat;
}

/** Writes the records of one partition, or whole topics with the marks of `export-marks.ts`. */
export async function exportLog(
  context: Context,
  directory: string | undefined,
  options: ExportOptions,
): Promise<number> {
  await using source = await openSource(context, directory, options);
  const { topic = DEFAULT_TOPIC, partition, from = "start" } = options;
  const topics = await wholeTopics(context, source, options);
  if (topics === undefined) {
    const of = { topic, partition: typeof partition === "number" ? partition : 0 };
    await source.write(await source.range(of, from));
    await source.checkSame(topic);
  } else {
    await writeTopics(context, source, topics, from);
  }
  return source.isDamaged ? EXIT.failed : EXIT.done;
}

async function openSource(
  context: Context,
  directory: string | undefined,
  options: ExportOptions,
): Promise<ExportSource> {
  const { address, format } = options;
  if (directory !== undefined && address === undefined) {
    return new DirectorySource(context, await openOffline(context, directory, "read"), format);
  }
  if (directory !== undefined || address === undefined) {
    const text = "the source of the export is not unique: give a data directory or --address";
    throw misconfigured(text);
  }
  if (format === "batches") {
    throw misconfigured("--format batches needs a data directory");
  }
  return new ClusterSource(context, connectTo(context, options));
}

/** Undefined if the export is of one partition; then this says what it leaves out. */
async function wholeTopics(
  context: Context,
  source: ExportSource,
  { allTopics = false, address, topic, partition }: ExportOptions,
): Promise<TopicShape[] | undefined> {
  if (allTopics) {
    const topics = await source.topics();
    if (address !== undefined) {
      notice(
        context,
        "exporting the topics that this client may use: an access list can hide others",
      );
    }
    for (const { name } of topics.filter(isInternalTopic)) {
      notice(context, `${name} is left out: ${whyLeftOut(name)}`);
    }
    return [DEFAULT_SHAPE, ...topics.filter((each) => !isInternalTopic(each))];
  }
  if (topic === undefined) {
    noticeOfDefault(context, await source.topics(), "use --topic or --all-topics");
  }
  if (topic === undefined || topic === DEFAULT_TOPIC) return undefined;
  const shape = await source.topic(topic);
  const pending = await source.pending(shape);
  if (pending !== undefined) {
    notice(
      context,
      `the export leaves out ${pending} of ${topic}: only backups and archives have them`,
    );
  }
  if (typeof partition === "number") return undefined;
  if (shape.partitions > 1 || partition === ALL_PARTITIONS) return [shape];
  if (Object.keys(shape.settings).length > 0) {
    notice(context, `the settings of ${topic} are left out: --partition all includes them`);
  }
  return undefined;
}

async function writeTopics(
  { out, json, terminal }: Context,
  source: ExportSource,
  topics: readonly TopicShape[],
  from: Position,
): Promise<void> {
  const write = async (mark: Mark): Promise<void> => {
    out.json(mark);
    if (out.isFull) await out.flush();
  };
  for (const { name, partitions, settings } of topics) {
    await write({ export: "topic", name, partitions, settings });
  }
  for (const { name: topic, partitions } of topics) {
    let records = 0;
    for (let partition = 0; partition < partitions; partition++) {
      const range = await source.range({ topic, partition }, from);
      await write({ export: "partition", topic, partition, firstOffset: range.from });
      records += await source.write(range);
    }
    await source.checkSame(topic);
    const what = `${partitionsInWords(partitions)}, ${counted(records, "record")}`;
    if (!json) terminal.say(`exported ${topic}: ${what}`);
  }
  await write(source.isDamaged ? { export: "end", damaged: true } : { export: "end" });
}

function whyLeftOut(name: string): string {
  if (name === SCHEMAS_TOPIC) return "copy the schemas with proglog schema export";
  return sourceIdOfDelayed(name) === undefined
    ? "the offsets of consumer groups are valid only in their cluster"
    : "only backups and archives have pending records, schedules and dedupeIds";
}
