import { InvalidArgumentError } from "commander";
import type { Command } from "commander";
import {
  asksForPriorities,
  BACKLOG_BYTES_MAX,
  COMPACTION_ENABLED,
  compactionOf,
  DEFAULT_PARTITIONS,
  DEFAULT_TOPIC,
  hasCompactPolicy,
  invalid,
  isInternalName,
  isUnlimited,
  retentionOf,
  QUOTAS_TOPIC,
  SCHEMAS_TOPIC,
  sourceIdOfDelayed,
  storedSettings,
  topicSettingNotices,
  UINT32_MAX,
  unfinishedSetting,
  withPriorities,
} from "#base";
import type { TopicSettings } from "#clients/node";
import { byteSize, connectTo, topicName, wholeNumber } from "../client-options.ts";
import { heldInTopic, printWithHeld } from "../open-transactions.ts";
import { retentionBytesOption, retentionOption, subcommandsOf } from "../operator.ts";
import type { OperatorContext, RetentionOptions } from "../operator.ts";
import { notice } from "../output/notice.ts";
import { table } from "../output/table.ts";
import { described, recordsOf, rowOf, TOPIC_HEADINGS } from "../output/topic-text.ts";
import { counted } from "../output/words.ts";
import {
  addPendingCommands,
  pendingIn,
  pendingInWords,
  type PendingOptions,
  pendingText,
} from "../pending.ts";
import { holdIn, holdText } from "../retention-hold.ts";
import type { Run } from "../run.ts";
import { currentTopic, findTopic } from "../topic-shape.ts";

interface TopicOptions extends PendingOptions, RetentionOptions {
  readonly partitions?: number;
  readonly compact?: boolean;
  readonly priorities?: boolean;
  readonly keepUnfinished?: boolean;
  /** -1 for no limit. */
  readonly backlogBytesMax?: number;
  readonly force?: boolean;
}

const SIZE_SETTINGS: readonly string[] = [
  "retention.bytes",
  "max.message.bytes",
  "segment.bytes",
  BACKLOG_BYTES_MAX,
];

const NOTHING_TO_SET =
  "there is nothing to change: specify --partitions, --retention, --retention-bytes, --keep-unfinished, --backlog-bytes-max, --compact or --set";

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\nWith an ACL, the create, set, truncate and delete commands require the administer permission on the topic or on the default topic.",
  );
  const addCommand = subcommandsOf<TopicOptions>(command, run);
  const addNamed: typeof addCommand = (...definition) =>
    addCommand(...definition).argument("<name>", "name of the topic", topicName);

  const create = addNamed("create", "create a topic", async (context, options, name) => {
    const settings = withPriorities(settingsOf(options, {}), options.priorities);
    // With 0, the server chooses the count.
    const { partitions = asksForPriorities(settings) ? 0 : DEFAULT_PARTITIONS } = options;
    await context.ask("CreateTopic", { name, partitions, settings });
    for (const text of topicSettingNotices(options.set ?? {})) notice(context, text);
    context.print({ created: name }, `${name} was created`);
  });
  addSettings(create, `number of partitions (default: ${DEFAULT_PARTITIONS})`);
  create.option(
    "--priorities",
    "let records have the priority high, normal or low, each in its own partition; cannot be changed later",
  );

  const set = addNamed(
    "set",
    "change a topic's settings, or add partitions",
    async (context, options, name) => {
      const { partitions = 0 } = options;
      const settings = settingsOf(options, await presentSettings(context, options, name));
      if (partitions === 0 && Object.keys(settings).length === 0) {
        throw invalid(NOTHING_TO_SET);
      }
      await context.ask("SetTopic", { name, partitions, settings });
      for (const text of topicSettingNotices(settings)) notice(context, text);
      context.print({ changed: name }, `${name} was changed`);
    },
  );
  addSettings(set, "new number of partitions; it cannot decrease");

  addNamed(
    "truncate",
    "delete all records in a topic, but keep the topic, its delayed records and its schedules",
    async (context, options, name) => {
      const { partitions } = await context.ask("TruncateTopic", { name });
      context.print(
        { topic: name, partitions },
        `deleted all records in ${name} (${counted(partitions.length, "partition")})`,
      );
      await using client = connectTo(context, options);
      const pending = await pendingIn(context, client, { name, settings: {} });
      if (pending === undefined) return;
      notice(
        context,
        `${name} still has ${pendingInWords(pending)}, which will be appended when due: see proglog topic pending ${name}`,
      );
    },
  );

  addNamed(
    "delete",
    "delete a topic with all its records, delayed records and schedules",
    async (context, options, name) => {
      await using client = connectTo(context, options);
      const { signal, json, terminal } = context;
      // Ignore an error here: the permission to delete does not include describing, and the deletion reports its own
      // errors.
      const topic = await findTopic(client, name, signal).catch(() => undefined);
      if (isInternalName(name, { named: () => topic }) && options.force !== true) {
        if (sourceIdOfDelayed(name) !== undefined) {
          throw invalid(
            `${name} stores another topic's delayed records: use --force to delete it anyway`,
          );
        }
        if (name === QUOTAS_TOPIC) {
          throw invalid(
            `${name} stores all client quotas: use proglog quota delete to delete one, or --force to delete them all`,
          );
        }
        const message =
          name === SCHEMAS_TOPIC
            ? `${name} stores all schemas. If you delete it, records that use them can no longer be decoded, and schema ids will be reused: use --force to delete it anyway`
            : `${name} stores the offsets of all consumer groups: use proglog group delete to delete one group, or --force to delete them all`;
        throw invalid(message);
      }
      const pending = topic && (await pendingIn(context, client, topic));
      await context.ask("DeleteTopic", { name });
      const had = topic && { partitions: topic.partitions.length, records: recordsOf(topic) };
      context.print({ deleted: name, ...had }, `${name} was deleted`);
      if (pending !== undefined) notice(context, `deleted with it: ${pendingInWords(pending)}`);
      if (json || had === undefined) return;
      terminal.say(
        `it had ${counted(had.records, "record")} in ${counted(had.partitions, "partition")}`,
      );
    },
  ).option("--force", "delete it even if it stores consumer group state");

  addNamed(
    "describe",
    "show a topic's settings, partitions and delayed records",
    async (context, options, name) => {
      const { signal } = context;
      await using client = connectTo(context, options);
      if (name === DEFAULT_TOPIC) {
        const message =
          "the default topic has one partition: run proglog cluster status to see its offsets and retention";
        throw invalid(message);
      }
      // Operators need this command during an outage too.
      const hasLeader = (await client.servers({ signal })).servers.some(({ isLeader }) => isLeader);
      const topic = await client.describeTopic(name, {
        signal,
        consistency: hasLeader ? undefined : "stale",
      });
      const [held, delayed, hold] = await Promise.all([
        heldInTopic(context, options, topic),
        pendingIn(context, client, topic),
        holdIn(context, topic),
      ]);
      const text = [described(topic), hold && holdText(hold), delayed && pendingText(name, delayed)]
        .filter((paragraph) => paragraph !== undefined)
        .join("\n\n");
      const json = { ...topic, ...(delayed && { delayed }), ...(hold && { hold }) };
      printWithHeld(context, { json, text }, held);
    },
  );

  addPendingCommands(addNamed);

  addCommand("list", "list the topics, except default", async (context, options, prefix = "") => {
    const { signal, json, out } = context;
    await using client = connectTo(context, options);
    const rows = [TOPIC_HEADINGS];
    let disabledCount = 0;
    for await (const topic of client.topics({ prefix, signal })) {
      if (json) out.json(topic);
      else rows.push(rowOf(topic));
      if (compactionOf(storedSettings(topic)).state === "disabled") disabledCount += 1;
    }
    if (json) return;
    out.line(rows.length === 1 ? "there are no topics except default" : table(rows));
    if (disabledCount > 0) {
      out.line(
        `compaction is not enabled for ${counted(disabledCount, "topic")}: enable it with proglog topic set NAME --compact`,
      );
    }
    const { reclaimableBytes, reclaimedBytes, pendingErasures } = await client.reclaimStatus({
      signal,
    });
    if (reclaimableBytes + reclaimedBytes > 0) {
      out.line(
        `removed records: ${reclaimedBytes} bytes were reclaimed, ${reclaimableBytes} are still on disk`,
      );
    }
    if (pendingErasures > 0) {
      const ranges = counted(pendingErasures, "range");
      out.line(
        `erased records: the data in ${ranges} may still be on disk or, with tiered storage, in the archive`,
      );
    }
  }).argument("[prefix]", "list only topics with this name prefix");
}

function addSettings(command: Command, partitions: string): void {
  command
    .option("-p, --partitions <number>", partitions, wholeNumber(1, UINT32_MAX))
    .addOption(retentionOption("remove records that are older than this, like 7d, or unlimited"))
    .addOption(
      retentionBytesOption(
        "remove the oldest records once a partition exceeds this size, like 10GB, or unlimited",
      ),
    )
    .option(
      "--keep-unfinished",
      "make retention also wait for Kafka groups and for the first group; undo it with --set retention.unfinished=workers",
    )
    .option(
      "--backlog-bytes-max <size>",
      "reject appends while the slowest group has more unfinished bytes than this, like 1GB, or unlimited",
      backlogLimit,
    )
    .option("--compact", "enable log compaction: keep only the latest record for each key")
    .option(
      "--set <name=value>",
      "a Kafka topic config; can be repeated; an empty value removes it",
      pair,
    );
}

/** Rejects 0, which means no limit in the retention flags, but the strictest limit in the topic setting. */
function backlogLimit(text: string): number {
  const bytes = isUnlimited(text) ? -1 : byteSize(text);
  if (bytes === 0) throw new InvalidArgumentError("Expected a size above 0, or unlimited.");
  return bytes;
}

function pair(text: string, before: TopicSettings = {}): TopicSettings {
  const at = text.indexOf("=");
  if (at < 1) throw new InvalidArgumentError("Expected a setting as name=value.");
  const name = text.slice(0, at);
  const value = text.slice(at + 1);
  // Like Kafka, the server accepts only plain numbers, so units are converted here.
  const hasUnit = SIZE_SETTINGS.includes(name) && /^[\d.]+ ?[a-z]+$/i.test(value);
  return { ...before, [name]: hasUnit ? String(byteSize(value)) : value };
}

/**
 * Fetches the topic's current settings if `--compact` needs them, and otherwise returns an empty object. The request is
 * avoided when possible, because a user who may change settings may lack the permission to read them.
 */
async function presentSettings(
  context: OperatorContext,
  options: TopicOptions,
  name: string,
): Promise<TopicSettings> {
  if (options.compact !== true || name === DEFAULT_TOPIC) return {};
  await using client = connectTo(context, options);
  return (await currentTopic(client, name, context.signal)).settings;
}

function settingsOf(options: TopicOptions, present: TopicSettings): TopicSettings {
  const given = givenSettings(options);
  if (options.compact !== true) return given;
  const policy = given["cleanup.policy"];
  if (policy !== undefined && !hasCompactPolicy(given)) {
    throw invalid(`--compact conflicts with cleanup.policy=${policy}: remove one of them`);
  }
  // Enable compaction explicitly, because the leader does so only if the cleanup policy changes.
  const enabled = { [COMPACTION_ENABLED]: "true" };
  const hasLimit = (settings: TopicSettings): boolean =>
    Object.values(retentionOf(settings)).some((limit) => limit >= 0);
  if (hasCompactPolicy(present) && !hasLimit(given)) return { ...enabled, ...given };
  // If the topic has a retention limit, add `delete` to the cleanup policy. Otherwise the limit would be ignored.
  const deletes = hasLimit(given) || hasLimit({ ...present, ...given });
  return { "cleanup.policy": deletes ? "compact,delete" : "compact", ...enabled, ...given };
}

function givenSettings({
  retention,
  retentionBytes,
  keepUnfinished,
  backlogBytesMax,
  set,
}: TopicOptions): TopicSettings {
  return {
    ...(retention !== undefined && { "retention.ms": limitOf(retention) }),
    ...(retentionBytes !== undefined && { "retention.bytes": limitOf(retentionBytes) }),
    ...(keepUnfinished === true && unfinishedSetting(true)),
    ...(backlogBytesMax !== undefined && { [BACKLOG_BYTES_MAX]: String(backlogBytesMax) }),
    ...set,
  };
}

/** Converts a retention flag to a topic setting. No limit is 0 in flags, but -1 in settings. */
function limitOf(value: number): string {
  return value === 0 ? "-1" : String(value);
}
