/** Formats Commander's errors about the command line, and adds hints for new users and users of Kafka's tools. */
import type { Command } from "commander";
import {
  escapeInvisible,
  findKafkaSetting,
  printable,
  serverSettingHint,
  withoutTokens,
} from "#base";
import { argumentAdvice, SERVER_COMMANDS } from "./argument-hints.ts";
import { guessedCommandHint, guessedFlagHint } from "./guessed-words.ts";
import { KAFKA_COMMANDS, KAFKA_FLAGS } from "./kafka-words.ts";
import { wordHint } from "./word-hint.ts";

/**
 * Suggests `proglog agent` if the command line starts with a server flag. The server in _Distributed Services with Go_
 * has no subcommands, so that book's readers may leave out `agent`.
 */
export async function missingAgentHint([first = ""]: readonly string[]): Promise<
  string | undefined
> {
  const flag = withoutValue(first);
  if (!flag.startsWith("--") || flag === "--version" || flag === "--help") return undefined;
  const { isAgentFlag } = await import("./agent-options.ts");
  return isAgentFlag(flag) ? `(To run a server, use proglog agent ${flag})` : undefined;
}

/**
 * Formats a usage error. `text` is Commander's message, which quotes the user's arguments and may end with a spelling
 * suggestion. The value of an unknown flag is not printed, because it may be a secret passed to a misspelt flag.
 */
export function usageError(
  text: string,
  program: Command,
  args: readonly string[],
  agentHint: string | undefined,
): string {
  const suggestion = /\n\(Did you mean [\w ,-]+\?\)\n?$/.exec(text)?.[0].trim();
  const sentence = (suggestion === undefined ? text : text.slice(0, text.lastIndexOf(suggestion)))
    .replace(/\n$/, "")
    .replace(/^error: /, "proglog: ")
    .replace(/^(proglog: unknown option '--[\w.-]+)=.*'$/s, "$1'");
  const unknown = /^proglog: unknown (?:option|command) '(.*)'$/.exec(sentence)?.[1] ?? "";
  const hints = wordHints(program, args);
  const lines = [sentence];
  const advice =
    agentHint ??
    earlyOptionHint(program, args) ??
    argumentAdvice(sentence, program) ??
    (hints.has(unknown) ? undefined : suggestion);
  if (advice !== undefined) lines.push(advice);
  for (const [word, hint] of hints) lines.push(`(${word}: ${hint})`);
  return lines.map((line) => `${escapeInvisible(printable(withoutTokens(line)))}\n`).join("");
}

/** Other tools accept connection options before the command. */
function earlyOptionHint(program: Command, args: readonly string[]): string | undefined {
  const hasCommand = program.commands.some((each) => args.includes(each.name()));
  if (!hasCommand || args[0]?.startsWith("-") !== true) return undefined;
  return "(Put options after the command, as in proglog topic list --json)";
}

/**
 * Returns a hint for each argument that belongs to a Kafka tool, or is a likely guess. Commander reports only the first
 * invalid argument, but a command line copied from such a tool usually has several.
 */
function wordHints(program: Command, args: readonly string[]): Map<string, string> {
  const hints = new Map<string, string>();
  const path: string[] = [];
  let command = program;
  let isValue = false;
  for (const [at, arg] of args.entries()) {
    if (isValue) {
      isValue = false;
      continue;
    }
    if (arg === "--") break;
    const word = withoutValue(arg);
    const option = command.options.find(({ long, short }) => word === long || word === short);
    const subcommand = command.commands.find((each) => each.name() === arg);
    if (option !== undefined) {
      isValue = option.required && word === arg;
    } else if (subcommand !== undefined) {
      command = subcommand;
      path.push(arg);
    } else {
      const isCommand = at === path.length && command.commands.length > 0 && !arg.startsWith("-");
      const name = path.join(" ");
      // A short flag can have its value attached, as in kcat's -oend.
      const flag = /^-[a-zA-Z]/.exec(word)?.[0] ?? word;
      if (command.options.some(({ short }) => short === flag)) continue;
      const hint = isCommand
        ? (wordHint(KAFKA_COMMANDS, word.replace(/^kafka-|\.sh$/g, ""), name) ??
          guessedCommandHint(word, command, name, args[at + 1]))
        : (argumentHint(flag, name) ?? guessedFlagHint(flag, command, name));
      if (hint !== undefined) hints.set(flag, hint);
    }
  }
  return hints;
}

function argumentHint(word: string, command: string): string | undefined {
  const flagHint = wordHint(KAFKA_FLAGS, word, command);
  if (SERVER_COMMANDS.includes(command)) {
    if (word.endsWith(".properties")) return wordHint(KAFKA_FLAGS, "--config", command);
    return serverSettingHint(word, (key) => `--${key}`) ?? flagHint;
  }
  if (flagHint !== undefined || !word.startsWith("--")) return flagHint;
  const dashedHint = wordHint(KAFKA_FLAGS, word.replaceAll(".", "-"), command);
  if (dashedHint !== undefined || (command !== "topic create" && command !== "topic set")) {
    return dashedHint;
  }
  const { topic, server, note } = findKafkaSetting(word) ?? {};
  if (topic?.includes(".") === true) return `use --set ${topic}=VALUE`;
  return server === undefined ? note : undefined;
}

function withoutValue(arg: string): string {
  return arg.split("=", 1)[0] ?? "";
}
