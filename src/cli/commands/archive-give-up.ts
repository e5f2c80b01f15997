/** `proglog archive give-up`. */
import type { Command } from "commander";
import { internalContentOf, isInternalName } from "#base";
import type { GiveUpRecordsResponse as Loss } from "#base";
import * as apiLimits from "../../api/codecs/limits.ts";
import { wholeNumber } from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import { subcommandsOf } from "../operator.ts";
import type { OperatorContext } from "../operator.ts";
import { counted, rangeInWords } from "../output/words.ts";
import type { Run } from "../run.ts";

interface GiveUpOptions extends ClientOptions {
  readonly confirm?: number;
  readonly archiveIsGone?: boolean;
}

const NOT_NOTICED =
  "if an archive object is missing or damaged, the leader may not have noticed it yet: read one of its records, and run this command again";

export function defineGiveUp(parent: Command, run: Run): void {
  const command = subcommandsOf<GiveUpOptions>(parent, run)(
    "give-up",
    "list tiered records missing from the archive and all servers, and optionally accept their loss",
    giveUp,
  )
    .option(
      "--confirm <records>",
      "permanently give up the lost records, if there are at most this many",
      wholeNumber(1),
    )
    .option("--archive-is-gone", "proceed even if the leader cannot find its archive at all")
    .addHelpText(
      "after",
      "\nWithout --confirm, nothing is changed. Once you confirm, reads of these records will fail with DATA_LOSS, even if\n" +
        "their archive file is recovered. Archiving, eviction and backups will then resume.",
    );
  // The default timeout is long, because the leader reads the surviving entries of each affected segment.
  const timeoutSeconds = apiLimits.erasureTimeoutMs / 1_000;
  command.options.find(({ long }) => long === "--timeout")?.default(timeoutSeconds);
  command.setOptionValueWithSource("timeout", timeoutSeconds, "default");
}

async function giveUp(context: OperatorContext, options: GiveUpOptions): Promise<void> {
  const { confirm: recordsMax = 0, archiveIsGone = false } = options;
  const loss = await context.ask("GiveUpRecords", { recordsMax, archiveIsGone });
  context.print({ ...loss }, [...linesOf(loss)].join("\n"));
  // Flush the list first: stdout is buffered, and the messages about the list are not.
  await context.out.flush();
  if (loss.records === 0 && !context.json) context.terminal.say(NOT_NOTICED);
  for (const warning of warningsOf(loss)) context.terminal.warn(warning);
  if (loss.givenUp || loss.records === 0 || context.json) return;
  const flags = `--confirm ${loss.records}${loss.archiveIsAbsent ? " --archive-is-gone" : ""}`;
  context.terminal.say(`nothing was changed. To give these records up permanently, add ${flags}`);
}

function* linesOf({ ranges, records, givenUp }: Loss): Generator<string> {
  let shown = 0;
  for (const { topic, partition, from, to } of ranges) {
    shown += to - from;
    yield `topic ${topic}, partition ${partition}: ${rangeInWords(from, to)}`;
  }
  if (shown < records) yield `other partitions: ${counted(records - shown, "record")}`;
  if (records === 0) yield "the leader is not aware of any lost records that are still needed";
  else yield `${givenUp ? "given up" : "lost"}: ${counted(records, "record")}`;
}

function* warningsOf(loss: Loss): Generator<string> {
  const { ranges, records, givenUp, archiveIsAbsent, silentServers } = loss;
  if (records === 0) return;
  if (archiveIsAbsent && !givenUp) {
    yield (
      "THE LEADER CANNOT FIND ITS ARCHIVE. If its --archive setting is wrong or a disk is not mounted, these records " +
      "are NOT lost: fix that problem instead. If you give them up, the cluster can never use the previous archive again"
    );
  }
  for (const name of givenUp ? [] : silentServers) {
    yield `the server ${name} is not responding, and its disk may have some of these records: start it first if you can`;
  }
  for (const topic of new Set(ranges.map((range) => range.topic))) {
    if (!isInternalName(topic)) continue;
    const { what } = internalContentOf(topic);
    yield givenUp
      ? `${topic} stores ${what} and is unusable because some of its records are missing: run "proglog topic delete ${topic} --force", then recreate the ${what}`
      : `${topic} stores ${what}, and you will have to delete all of them if you proceed. A server that has been in the cluster longer may still have the lost records: ` +
        'make it the leader with "proglog cluster transfer-leader", and run this command again';
  }
}
