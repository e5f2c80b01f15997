/** What the commands of operators share. */
import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import { keyOf, SETTINGS } from "#server/agent";
import { isUnlimited, withNumericRetention, zeroKeepsAll } from "#base";
import { ClusterClient } from "#clients/node";
import type { TopicSettings } from "#clients/node";
import { addClientOptions, addressOf, tlsOf } from "./client-options.ts";
import type { ClientOptions, TopicChoice } from "./client-options.ts";
import { notice } from "./output/notice.ts";
import type { CommonOptions, Context, Run } from "./run.ts";

/** The options of all commands of operators; each command has some of them. */
export interface OperatorOptions extends ClientOptions, CommonOptions, TopicChoice {
  readonly to?: string;
  readonly force?: boolean;
  readonly compact?: boolean;
  readonly partitions?: number;
  readonly retention?: number;
  readonly retentionBytes?: number;
  readonly retentionMs?: number;
  readonly set?: TopicSettings;
}

/** Adds a command that contacts a server. `words` are its arguments. */
export function addOperatorCommand(
  { parent, run }: { readonly parent: Command; readonly run: Run },
  usage: string,
  description: string,
  work: (context: Context, options: OperatorOptions, words: string[]) => Promise<void>,
): Command {
  const made = parent.command(usage).description(description);
  addClientOptions(made);
  return made.option("--json", "print one JSON object").action(async (...args: unknown[]) => {
    const self = args.at(-1) as Command;
    const options = self.opts<OperatorOptions>();
    await run(options, (context) => work(context, readRetention(context, options), self.args));
  });
}

/** `log` is the topic that the requests are about; default: `default`. */
export function clientOf(context: Context, options: ClientOptions, log?: string): ClusterClient {
  const timeoutMs = 1_000 * options.timeout;
  const tls = tlsOf(context, options);
  return new ClusterClient(addressOf(context, options), { timeoutMs, tls, log });
}

/** Warns of each flag of retention that is 0, and returns the options with numbers for `unlimited`. */
export function readRetention<Options extends OperatorOptions>(
  context: Context,
  options: Options,
): Options {
  const read = { ...options, ...(options.set && { set: withNumericRetention(options.set) }) };
  for (const name of ["retention", "retentionMs", "retentionBytes"] as const) {
    if (options[name] === 0) notice(context, zeroKeepsAll(`--${keyOf(name)}`));
    if (options[name] === Infinity) Object.assign(read, { [name]: 0 });
  }
  return read;
}

/** Parses a value like the agent's setting of the same name. `unlimited` is `Infinity` until `readRetention`. */
function setting(name: "retentionBytes" | "retentionMs"): (text: string) => number {
  return (text) => {
    if (isUnlimited(text)) return Infinity;
    const result = SETTINGS[name].schema.safeParse(text);
    if (result.success) return result.data;
    throw new InvalidArgumentError(`It ${result.error.issues[0]?.message ?? "is not valid"}.`);
  };
}

/** `--retention`, in milliseconds. */
export function retentionOption(text: string): Option {
  return new Option("--retention <duration>", text).argParser(withUnit);
}

export function retentionBytesOption(text: string): Option {
  return new Option("--retention-bytes <size>", text).argParser(setting("retentionBytes"));
}

/** The earlier spelling of `--retention`, which needs no unit. It is accepted, and not shown. */
export function retentionMsOption(): Option {
  return new Option("--retention-ms <duration>")
    .argParser(setting("retentionMs"))
    .conflicts("retention")
    .hideHelp();
}

/** A number alone would mean milliseconds, so `30` instead of `30d` would delete all records. */
function withUnit(text: string): number {
  const ms = setting("retentionMs")(text);
  if (Number(text) !== 0 && ms !== Infinity && !/[a-z]/.test(text)) {
    throw new InvalidArgumentError("It needs a unit: ms, s, m, h, d or w.");
  }
  return ms;
}
