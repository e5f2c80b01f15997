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
  "if a pack is missing or damaged, the leader may not have noticed it yet: read one of its records, and run this command again";

export function defineGiveUp(parent: Command, run: Run): void {
  const command = subcommandsOf<GiveUpOptions>(parent, run)(
    "give-up",
    "show tiered records that are lost from the archive and all servers, and give them up",
    giveUp,
  )
    .option(
      "--confirm <records>",
      "give them up permanently, unless there are more than this many",
      wholeNumber(1),
    )
    .option("--archive-is-gone", "proceed even if the leader finds none of its archive")
    .addHelpText(
      "after",
      "\nWithout --confirm, nothing is changed. Afterwards, reads of these records fail with DATA_LOSS, even if\n" +
        "their archive file is recovered. Archiving, eviction and backups then resume.",
    );
  // The default timeout is long, because the leader reads what is left of each segment.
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
  context.terminal.say(`nothing was changed. To give these records up for good, add ${flags}`);
}

function* linesOf({ ranges, records, givenUp }: Loss): Generator<string> {
  let shown = 0;
  for (const { topic, partition, from, to } of ranges) {
    shown += to - from;
    yield `topic ${topic}, partition ${partition}: ${rangeInWords(from, to)}`;
  }
  if (shown < records) yield `further partitions: ${counted(records - shown, "record")}`;
  if (records === 0) yield "the leader knows of no lost record that is still needed";
  else yield `${givenUp ? "given up" : "lost"}: ${counted(records, "record")}`;
}

function* warningsOf(loss: Loss): Generator<string> {
  const { ranges, records, givenUp, archiveIsAbsent, silentServers } = loss;
  if (records === 0) return;
  if (archiveIsAbsent && !givenUp) {
    yield (
      "THE LEADER FINDS NONE OF ITS ARCHIVE. If its --archive is wrong, or a disk is not mounted, these records " +
      "are NOT lost: correct that instead. If you give them up, the cluster cannot use the previous archive again"
    );
  }
  for (const name of givenUp ? [] : silentServers) {
    yield `the server ${name} is not responding, and its disk may have some of these records: start it first if you can`;
  }
  for (const topic of new Set(ranges.map((range) => range.topic))) {
    if (!isInternalName(topic)) continue;
    const { what } = internalContentOf(topic);
    yield givenUp
      ? `${topic} has ${what}, and the server cannot use an incomplete set: run "proglog topic delete ${topic} --force", and create them again`
      : `${topic} has ${what}, all of which you must then delete. A server that has been in the cluster longer may have them: ` +
        'make it the leader with "proglog cluster transfer-leader", and run this command again';
  }
}
