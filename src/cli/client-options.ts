import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import {
  ALL_PARTITIONS,
  asMeant,
  checkTopicName,
  DEFAULT_TOPIC,
  parseMoment,
  ProglogError,
} from "../base/index.ts";
import { connect } from "../client/index.ts";
import type { Client, Position, Topic } from "../client/index.ts";
import { CONNECTION_OPTIONS } from "./help.ts";
import * as limits from "./limits.ts";
import type { Context } from "./run.ts";
import { addTlsOptions, tlsOf } from "./tls-options.ts";
import type { TlsOptions } from "./tls-options.ts";
import { variable } from "./user-input.ts";

/** Options for the connection to a server, without its address. */
export interface ConnectionOptions extends TlsOptions {
  readonly timeout: number;
}

/** Options of the commands that connect to one cluster. */
export interface ClientOptions extends ConnectionOptions {
  readonly address?: string;
}

/** The largest number of a partition in gRPC. */
export const UINT32_MAX: number = 2 ** 32 - 1;
const ADDRESS = "127.0.0.1:8400";
const TIMEOUT_SECONDS = 10;

export function addClientOptions(command: Command): void {
  const text = `RPC addresses of one or more servers of the cluster (default: PROGLOG_ADDRESS, else ${ADDRESS})`;
  command.addOption(addressOption(text).helpGroup(CONNECTION_OPTIONS)).addOption(timeoutOption());
  addTlsOptions(command);
}

export function addressOption(text: string): Option {
  return new Option("-a, --address <host:port,…>", text).argParser(serverAddress);
}

/** The topic of a command; default: `default`. */
export interface TopicChoice {
  readonly topic?: string | undefined;
  readonly partition?: number | undefined;
}

/** The same for commands that can work on a whole topic. */
export interface PartitionsChoice {
  readonly topic?: string | undefined;
  readonly partition?: number | typeof ALL_PARTITIONS | undefined;
}

/** The topic as the argument of a command, or as `--topic`. The action finds it in its options. */
export function addTopicArgument(command: Command, hint = ""): void {
  command
    .argument("[topic]", `name of the topic (default: ${DEFAULT_TOPIC})`, (text) => {
      try {
        return topicName(text);
      } catch (error) {
        throw new InvalidArgumentError(`${(error as Error).message}${hint}`);
      }
    })
    .addOption(topicOption("the same as the argument"))
    .hook("preAction", () => {
      const [argument] = command.args;
      const { topic = argument } = command.opts<TopicChoice>();
      if (argument !== undefined && topic !== argument) {
        command.error(
          `error: two topics are given: ${argument}, and --topic ${topic}${hint && `.${hint}`}`,
        );
      }
      command.setOptionValue("topic", topic);
    });
}

/** `-K`, as in kcat. A shell passes `\t` as two characters. */
export function keySeparatorOption(text: string): Option {
  return new Option("-K, --key-separator <text>", `${text}; \\t is a tab`).argParser((value) => {
    if (value !== "" && !value.includes("\n")) return value.replaceAll("\\t", "\t");
    throw new InvalidArgumentError("Give at least one character, and no line break.");
  });
}

export function topicOption(text: string): Option {
  return new Option("-t, --topic <name>", text).argParser(topicName);
}

export function partitionsOption(text: string): Option {
  return new Option(`-p, --partition <number|${ALL_PARTITIONS}>`, text).argParser((value) => {
    if (value === ALL_PARTITIONS) return value;
    if (/^\d+$/.test(value)) return wholeNumber(0, UINT32_MAX)(value);
    throw new InvalidArgumentError(`Give a whole number of at least 0, or ${ALL_PARTITIONS}.`);
  });
}

/** Earlier names of formats. They are accepted, and not shown. */
const FORMER_FORMATS: ReadonlyMap<string, string> = new Map([
  ["lines", "value"],
  ["ndjson", "json"],
]);

export function formatOption(text: string, formats: readonly string[]): Option {
  return new Option("--format <format>", text).choices(formats).argParser((value) => {
    const format = FORMER_FORMATS.get(value) ?? value;
    if (formats.includes(format)) return format;
    throw new InvalidArgumentError(`Allowed choices are ${formats.join(", ")}.`);
  });
}

/** Rejects names that no topic can have. */
export function topicName(text: string): string {
  try {
    checkTopicName(text);
    return text;
  } catch (error) {
    throw new InvalidArgumentError(`${ProglogError.from(error).message}.`);
  }
}

/** The records of the chosen topic. */
export function topicOf(client: Client, { topic, partition }: TopicChoice, create = false): Topic {
  // The commands say in their own words that no partition means 0, so the client need not.
  if (topic !== undefined) return client.topic(topic, { partition: partition ?? 0, create });
  if (partition === undefined) return client;
  throw partitionAlone();
}

export function partitionAlone(): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", "--partition needs --topic");
}

/** Rejects addresses that the client cannot use. */
export function serverAddress(text: string): string {
  const address = asMeant(text);
  try {
    // Checks the address without connecting.
    void connect(address).close();
    return address;
  } catch (error) {
    throw new InvalidArgumentError(`${ProglogError.from(error).message}.`);
  }
}

/**
 * The address from the flag, else from the variable, else the default. An empty variable counts as not set. An empty
 * flag is an error, because it comes from a script whose `"$LOG"` is not set, not from a user of the default.
 */
export function addressOf({ env }: Context, options: ClientOptions): string {
  return options.address ?? variable(env, "PROGLOG_ADDRESS") ?? ADDRESS;
}

export function timeoutOption(): Option {
  return new Option("--timeout <seconds>", "seconds to wait for the answer of a server")
    .default(TIMEOUT_SECONDS)
    .helpGroup(CONNECTION_OPTIONS)
    .argParser((text) => positive(text, "seconds"));
}

export function connectTo(context: Context, address: string, options: ConnectionOptions): Client {
  return connect(address, { timeoutMs: 1_000 * options.timeout, tls: tlsOf(context, options) });
}

/**
 * A client for commands that run for days: it retries long enough to survive a restart of the server. Rejects at once
 * if no server answers at the beginning.
 */
export async function connectToFollow(
  context: Context,
  address: string,
  options: ConnectionOptions,
): Promise<Client> {
  const timeoutMs = 1_000 * options.timeout;
  const tls = tlsOf(context, options);
  await using first = connect(address, { timeoutMs, tls });
  await first.offsets({ signal: context.signal });
  const retry = {
    attemptsMax: limits.followRetryAttemptsMax,
    delayMsMin: limits.retryDelayMsMin,
    delayMsMax: limits.retryDelayMsMax,
  };
  return connect(address, { timeoutMs, retry, tls });
}

function positive(text: string, unit: string): number {
  const number = Number(text);
  if (Number.isFinite(number) && number > 0) return number;
  throw new InvalidArgumentError(`Give a number of ${unit} above 0.`);
}

/** Parses a whole number of at least `least`, and at most `most`. */
export function wholeNumber(
  least: number,
  most: number = Number.MAX_SAFE_INTEGER,
): (text: string) => number {
  return (text) => {
    const number = /^\d+$/.test(text) ? Number(text) : NaN;
    if (number >= least && number <= most) return number;
    const limit = number > most ? `most ${most}` : `least ${least}`;
    throw new InvalidArgumentError(`Give a whole number of at ${limit}.`);
  };
}

/** The values that `position` accepts, for help and errors. */
export const POSITIONS =
  "start, end, an offset, or a time like 2026-01-31 or 2026-01-31T12:00:00+02:00 (without a zone: UTC)";

/** Parses a position in a log. */
export function position(text: string): Position {
  if (text === "start" || text === "end") return text;
  if (/^\d+$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  const moment = parseMoment(text);
  if (moment !== undefined) return new Date(moment);
  throw new InvalidArgumentError(`Give ${POSITIONS}.`);
}
