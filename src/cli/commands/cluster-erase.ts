/** `proglog cluster erase`. */
import { Option } from "commander";
import type { Command } from "commander";
import { decodeBase64 } from "#api/codecs";
import { ALL_PARTITIONS, DEFAULT_TOPIC, ProglogError } from "#base";
import { wholeNumber } from "../client-options.ts";
import type { ClientOptions, PartitionsChoice } from "../client-options.ts";
import * as apiLimits from "../../api/codecs/limits.ts";
import { addPartitionOptions, findPartition } from "../one-partition.ts";
import { subcommandsOf } from "../operator.ts";
import type { OperatorContext } from "../operator.ts";
import { counted, rangeInWords } from "../output/words.ts";
import type { Run } from "../run.ts";

interface EraseOptions extends ClientOptions, PartitionsChoice {
  readonly key?: string;
  readonly keyBase64?: string;
}

export function defineErase(parent: Command, run: Run): void {
  const add = subcommandsOf<EraseOptions>(parent, run);
  const command = add(
    "erase",
    "erase the content of records, by key or by offset, on all servers",
    (context, options, ...words) => {
      const { key: text, keyBase64 } = options;
      const key = keyBase64 === undefined ? text : decodeBase64(keyBase64, "--key-base64");
      return key === undefined
        ? eraseRange(context, options, words)
        : eraseKey(context, options, key);
    },
  )
    .argument("[offset]", "offset of the record", wholeNumber(0))
    .argument("[end]", "end of the offset range to erase (exclusive)", wholeNumber(1))
    .option("-k, --key <text>", "erase this key in all partitions, including its dead letters")
    .addOption(new Option("--key-base64 <bytes>", "like --key, for a binary key").conflicts("key"))
    .hook("preAction", checkChoice)
    .addHelpText(
      "after",
      "\nThe records keep their offsets and timestamps. Their content becomes unreadable and is purged from the\n" +
        "servers' disks and the archive later, usually within ten minutes. `proglog topic list` and the\n" +
        "metric proglog_log_pending_erasures show the progress. Mirrors, exports and tar files are not purged.\n" +
        "If the command fails, run it again.",
    );
  addPartitionOptions(command);
  // The default timeout is long, because the server may read a whole topic.
  const timeoutSeconds = apiLimits.erasureTimeoutMs / 1_000;
  command.options.find(({ long }) => long === "--timeout")?.default(timeoutSeconds);
  command.setOptionValueWithSource("timeout", timeoutSeconds, "default");
}

function checkChoice(command: Command): void {
  const { key, keyBase64, partition = ALL_PARTITIONS } = command.opts<EraseOptions>();
  const hasKey = (key ?? keyBase64) !== undefined;
  if (hasKey === command.args.length > 0) command.error("error: specify either an offset or --key");
  if (hasKey && partition !== ALL_PARTITIONS) {
    command.error("error: --key applies to all partitions: remove --partition");
  }
  // An empty key probably comes from an unset shell variable. Accepting it would report success without erasing the
  // intended key.
  if (key === "") {
    command.error('error: --key is empty. To erase the empty key, use --key-base64 ""');
  }
}

async function eraseRange(
  context: OperatorContext,
  options: EraseOptions,
  [first = "", end]: readonly string[],
): Promise<void> {
  const from = Number(first);
  const to = end === undefined ? from + 1 : Number(end);
  const { topic, partition } = await findPartition(context, options);
  const erased = await context.ask("EraseRecords", { log: options.topic, from, to, partition });
  const { tombstones, mayRevive = false, incomplete = [] } = erased;
  for (const problem of incomplete) context.terminal.warn(problem);
  const line = `${topic}, partition ${partition}: the content of ${rangeInWords(from, to)} is erased`;
  context.print({ topic, partition, from, to, ...erased }, line);
  if (context.json) return;
  if (mayRevive) {
    context.terminal.say(
      `tables built from ${topic} will now show the key's previous value, if any: use --key to erase all of its values`,
    );
  }
  if (tombstones === undefined) return;
  context.terminal.say(
    `appended ${counted(tombstones, "tombstone")} to prevent earlier values from reappearing. Tombstones still contain the key: use --key to erase it too`,
  );
}

async function eraseKey(
  context: OperatorContext,
  options: EraseOptions,
  key: string | Uint8Array,
): Promise<void> {
  const { topic = DEFAULT_TOPIC } = options;
  const erased = await context.ask("EraseKey", { log: options.topic, key });
  const { records, deadLetters, removedRecords, incomplete } = erased;
  const removed =
    removedRecords === 0
      ? ""
      : `, plus ${counted(removedRecords, "record")} that had already been deleted or compacted`;
  context.print(
    { topic, ...erased },
    `${topic}: erased ${counted(records, "record")} and ${counted(deadLetters, "dead letter")}${removed}`,
  );
  // If nothing matched, the user may have forgotten --topic, and would wrongly believe that the key is erased.
  if (options.topic === undefined && records + deadLetters + removedRecords === 0) {
    context.terminal.warn(
      `only the topic ${topic} was searched: specify another topic with --topic`,
    );
  }
  if (incomplete.length === 0) return;
  for (const problem of incomplete) context.terminal.warn(problem);
  throw new ProglogError(
    "UNAVAILABLE",
    "the erasure may be incomplete: fix the cause, and run the command again",
  );
}
