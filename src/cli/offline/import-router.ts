import {
  ALL_PARTITIONS,
  checkNotInternal,
  DEFAULT_TOPIC,
  hasAppendTimes,
  invalid,
  severalPartitions,
  type ProglogError,
  settingsOfCopy,
  unknownTopic,
} from "#base";
import type { TopicSettings } from "#base";
import type { PartitionsChoice } from "../client-options.ts";
import * as limits from "../limits.ts";
import { notice } from "../output/notice.ts";
import { counted, namesInWords, partitionsInWords } from "../output/words.ts";
import type { Context } from "../run.ts";
import {
  creatable,
  DEFAULT_SHAPE,
  isPrioritized,
  noticeOfAppendTimes,
  noticeOfSettings,
} from "../topic-shape.ts";
import type { TopicShape } from "../topic-shape.ts";
import type { EndMark, Mark, PartitionMark } from "./export-marks.ts";
import type { ImportSink, ImportTarget } from "./import-sink.ts";

interface ImportChoice extends PartitionsChoice {
  /** The number of input records to skip (`--skip`), to resume an interrupted import. */
  readonly skip?: number;
}

const TIMESTAMP_TYPE = "message.timestamp.type";

/**
 * Chooses the target partition for each imported record. An input without mark lines (see `export-marks.ts`) goes to a
 * single partition. In an export of whole topics, each topic goes to a target with the same partition count. All
 * targets are validated before any is created or appended to.
 */
export class ImportRouter {
  readonly #context: Context;
  readonly #sink: ImportSink;
  readonly #choice: ImportChoice;
  /** The kind of the last item in the input. */
  #state: "nothing" | "plain" | Mark["export"] = "nothing";
  /** The topics of the export. */
  readonly #topics = new Map<string, TopicShape>();
  /** Maps exported topic names to target names. A topic that is not in the map is skipped. */
  readonly #names = new Map<string, string>();
  /** The number of partitions that the export has declared, but whose section has not appeared in the input yet. */
  #missing = 0;
  readonly #begun = new Set<string>();
  readonly #renumbered = new Set<string>();
  /** Settings that are applied only after the import, because they would overwrite the imported timestamps. */
  readonly #deferred = new Map<string, TopicSettings>();
  #target: ImportTarget | undefined;
  /** The offset expected for the next input record. It is used to detect gaps in the input. */
  #nextOffset: number | undefined;
  #hasGaps = false;

  constructor(context: Context, sink: ImportSink, choice: ImportChoice) {
    this.#context = context;
    this.#sink = sink;
    this.#choice = choice;
  }

  /** Returns the target partition for the next record, or undefined if the record's topic is not being imported. */
  async target(): Promise<ImportTarget | undefined> {
    if (this.#state === "nothing") await this.#beginPlain();
    if (this.#state === "plain" || this.#state === "partition") return this.#target;
    throw malformed("it contains a record outside of a partition");
  }

  /**
   * Warns once if the input skips an offset, because the import does not preserve such gaps. Call it with the original
   * offset of each record that is imported.
   */
  watchOffset(offset: number | undefined): void {
    const expected = this.#nextOffset;
    this.#nextOffset = offset === undefined ? undefined : offset + 1;
    if (this.#hasGaps || offset === undefined || offset <= (expected ?? offset)) return;
    this.#hasGaps = true;
    const where = `offset ${expected} for ${this.#target?.topic}, partition ${this.#target?.partition}`;
    const text = `the input has no record at ${where}: offset gaps are not preserved, so later records will get different offsets`;
    notice(this.#context, text);
  }

  async take(mark: Mark): Promise<void> {
    if (this.#state === "plain" || this.#state === "end") {
      throw malformed("it contains several exports; import them one by one");
    }
    if (mark.export === "topic") {
      this.#addTopic(mark);
    } else {
      if (this.#state === "topic") await this.#prepare();
      if (mark.export === "partition") await this.#beginPartition(mark);
      else await this.#complete(mark);
    }
    this.#state = mark.export;
  }

  /** Handles the end of the input. Throws if the export is truncated, and warns if offsets were not preserved. */
  end(): void {
    if (this.#state === "topic" || this.#state === "partition") {
      throw malformed("its last line is missing, so the export failed or the file is truncated");
    }
    if (this.#state === "nothing") {
      if (this.#choice.partition === ALL_PARTITIONS) throw malformed("it is empty");
      notice(this.#context, "the input does not contain any records");
    }
    if (this.#renumbered.size === 0) return;
    const names = namesInWords([...this.#renumbered]);
    const text = `offsets are not preserved in ${names}, because some exported partitions do not start at offset 0 (see first_offset in the export)`;
    notice(this.#context, text);
  }

  async #complete({ damaged = false }: EndMark): Promise<void> {
    if (this.#missing > 0) throw malformed(`it is missing ${counted(this.#missing, "partition")}`);
    if (damaged) {
      notice(
        this.#context,
        "the export is missing records, because it was taken from a damaged data directory",
      );
    }
    for (const [name, settings] of this.#deferred) await this.#sink.change(name, settings);
  }

  async #beginPlain(): Promise<void> {
    const { topic = DEFAULT_TOPIC, partition } = this.#choice;
    if (partition === ALL_PARTITIONS) {
      throw invalid(
        "the input is not a whole-topic export: select a partition with --partition, or distribute the records by key with proglog produce --format json",
      );
    }
    if (partition === undefined && topic !== DEFAULT_TOPIC) {
      const found = await this.#sink.topic(topic);
      if (found !== undefined && found.partitions > 1 && !isPrioritized(found)) {
        const fix =
          "select one with --partition, or distribute the records by key with proglog produce --format json";
        throw severalPartitions(topic, found.partitions, fix);
      }
      if (found !== undefined) noticeOfAppendTimes(this.#context, found);
    }
    this.#target = { topic, partition: partition ?? 0, create: topic !== DEFAULT_TOPIC };
    await this.#sink.begin(this.#target);
    this.#state = "plain";
  }

  #addTopic(topic: TopicShape): void {
    const { partition } = this.#choice;
    if (typeof partition === "number") {
      throw invalid(
        `the input contains the whole topic ${topic.name}, which cannot be imported into one partition: remove --partition ${partition}`,
      );
    }
    if (this.#state === "partition" || this.#topics.has(topic.name)) {
      throw malformed(
        `the topic ${topic.name} is declared twice, or after the start of the records`,
      );
    }
    this.#missing += topic.partitions;
    if (this.#missing > limits.exportPartitionsMax) {
      throw malformed(`it has more than ${limits.exportPartitionsMax} partitions`);
    }
    this.#topics.set(topic.name, topic);
  }

  /**
   * The exported topics to import. If the export has several topics, `--topic` selects one of them. If it has only one,
   * that topic is always imported, and `--topic` gives its new name.
   */
  #chosen(): TopicShape[] {
    const { topic } = this.#choice;
    if (topic === undefined || this.#topics.size === 1) return [...this.#topics.values()];
    const selected = this.#topics.get(topic);
    if (selected !== undefined) return [selected];
    throw invalid(`in the input, ${unknownTopic(topic, this.#topics.keys()).message}`);
  }

  async #prepare(): Promise<void> {
    const missing: TopicShape[] = [];
    const chosen = this.#chosen();
    for (const original of chosen) {
      const { partitions, settings } = original;
      const { topic: name = original.name } = this.#choice;
      this.#names.set(original.name, name);
      const found = name === DEFAULT_TOPIC ? DEFAULT_SHAPE : await this.#sink.topic(name);
      checkNotInternal(name, { named: () => found });
      if (found === undefined) missing.push({ name, partitions, settings });
      else if (found.partitions === partitions) this.#useExisting(original, found);
      else throw otherCount(found, partitions);
    }
    for (const topic of missing) {
      await this.#sink.create(this.#defer(creatable(this.#context, topic)));
    }
    const { json, terminal } = this.#context;
    for (const { name, partitions } of json ? [] : chosen) {
      terminal.say(`importing ${this.#names.get(name) ?? name}: ${partitionsInWords(partitions)}`);
    }
  }

  #useExisting(original: TopicShape, found: TopicShape): void {
    const { name, partitions, settings } = found;
    // An import applies the `LogAppendTime` setting only at its end. If this run resumes an interrupted import, the
    // topic that the earlier run created still lacks that setting, so this run must apply it.
    const created = settingsOfCopy(original.settings);
    const isUnfinished =
      this.#choice.skip !== undefined &&
      settings[TIMESTAMP_TYPE] === undefined &&
      Object.entries(settings).every(([key, value]) => created[key] === value);
    const wanted = { name, partitions, settings: original.settings };
    noticeOfSettings(this.#context, isUnfinished ? this.#defer(wanted) : wanted, found);
    noticeOfAppendTimes(this.#context, found);
  }

  /**
   * Returns the topic without its `LogAppendTime` setting, which would overwrite the imported timestamps. The setting
   * is saved, and applied after the import.
   */
  #defer(topic: TopicShape): TopicShape {
    if (!hasAppendTimes(topic.settings)) return topic;
    const { [TIMESTAMP_TYPE]: type = "", ...settings } = topic.settings;
    this.#deferred.set(topic.name, { [TIMESTAMP_TYPE]: type });
    return { name: topic.name, partitions: topic.partitions, settings };
  }

  async #beginPartition({ topic, partition, firstOffset }: PartitionMark): Promise<void> {
    const key = `${topic}/${partition}`;
    if (partition >= (this.#topics.get(topic)?.partitions ?? 0) || this.#begun.has(key)) {
      throw malformed(`it contains an unexpected partition ${partition} of ${topic}`);
    }
    this.#begun.add(key);
    this.#missing -= 1;
    this.#nextOffset = firstOffset;
    const name = this.#names.get(topic);
    this.#target = name === undefined ? undefined : { topic: name, partition, create: false };
    if (this.#target === undefined) return;
    if (firstOffset > 0) this.#renumbered.add(this.#target.topic);
    await this.#sink.begin(this.#target);
  }
}

/**
 * The error for a target with a different partition count. Even with more partitions, new records of a key would go to
 * a different partition than its imported records.
 */
function otherCount({ name, partitions }: TopicShape, exported: number): ProglogError {
  const canGrow = partitions < exported && name !== DEFAULT_TOPIC;
  const grow = canGrow ? `run proglog topic set ${name} --partitions ${exported}, or ` : "";
  return invalid(
    `the topic ${name} has ${counted(partitions, "partition")}, but its export has ${exported}: ${grow}import into a new topic`,
  );
}

function malformed(reason: string): ProglogError {
  return invalid(`the input is not a single, complete export: ${reason}`);
}
