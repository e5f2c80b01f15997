import { isUtf8 } from "node:buffer";
import { addAbortSignal } from "node:stream";
import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import { decodeBase64, readRecordLine } from "../../api/index.ts";
import { ProglogError } from "../../base/index.ts";
import type { Ack, RecordHeader, RecordInput } from "../../client/index.ts";
import {
  addClientOptions,
  addressOf,
  addTopicOptions,
  connectTo,
  topicOf,
} from "../client-options.ts";
import type { ClientOptions, TopicChoice } from "../client-options.ts";
import * as limits from "../limits.ts";
import { JSON_LINE_BYTES_MAX, readTextLines } from "../lines.ts";
import { counted } from "../output/counted.ts";
import { quoted } from "../output/terminal.ts";
import type { Context, Run } from "../run.ts";

type Format = "lines" | "ndjson" | "base64";

interface ProduceOptions extends ClientOptions, TopicChoice {
  readonly create?: boolean;
  readonly value?: readonly string[];
  readonly key?: string;
  readonly header?: readonly RecordHeader[];
  readonly format: Format;
}

/** After this time without an acknowledgement, a warning says which server is not answering. */
const WARN_OF_SILENCE_MS = 2_000;

const LINE_BYTES_MAX: Readonly<Record<Format, number>> = {
  lines: limits.recordBytesMax,
  base64: 2 * limits.recordBytesMax,
  ndjson: JSON_LINE_BYTES_MAX,
};

export function define(command: Command, run: Run): void {
  addClientOptions(command);
  addTopicOptions(command);
  command
    .description("append one record for each --value, or for each line of standard input")
    .option(
      "--value <text>",
      "value of a record; can be repeated",
      gather<string>((text) => text),
    )
    .option("--create", "create the topic if it does not exist, with one partition")
    .option("--key <text>", "key of all records that have no key of their own")
    .option(
      "--header <name=value>",
      "header of all records that have no header of this name; can be repeated",
      gather(header),
    )
    .addOption(
      new Option(
        "--format <format>",
        "what each input line has: lines: a value; ndjson: a record as JSON; base64: a value in base64",
      )
        .choices(["lines", "ndjson", "base64"])
        .default("lines"),
    )
    .option("--json", "print each acknowledgement as a JSON line")
    .allowExcessArguments()
    .action(async (options: ProduceOptions) => {
      const [word] = command.args;
      if (word !== undefined)
        command.error(`error: unexpected argument: use --value ${quoted(word)}`);
      await run(options, (context) => produce(context, options));
    });
}

function gather<T>(read: (text: string) => T): (text: string, before?: readonly T[]) => T[] {
  return (text, before = []) => [...before, read(text)];
}

function header(text: string): RecordHeader {
  const at = text.indexOf("=");
  if (at < 1) throw new InvalidArgumentError("Give a header as name=value.");
  return { key: text.slice(0, at), value: Buffer.from(text.slice(at + 1)) };
}

async function produce(context: Context, options: ProduceOptions): Promise<undefined> {
  const failed = new AbortController();
  const signal = AbortSignal.any([context.signal, failed.signal]);
  const acks = new Acks(context, () => failed.abort());
  const address = addressOf(context, options);
  await using client = connectTo(context, address, options);
  const log = topicOf(client, options, options.create);
  const producer = log.producer({ deliveryTimeoutMs: 1_000 * options.timeout });
  const silenceTimer = setTimeout(
    () => acks.warnOfSilence(address, options.timeout),
    WARN_OF_SILENCE_MS,
  );
  let isOutputClosed = false;
  try {
    for await (const record of recordsOf(context, options, signal)) {
      const sent = producer.trySend(record) ?? (await producer.send(record));
      acks.expect(sent.ack);
    }
  } catch (caught) {
    if (!context.out.isClosed) throw caught;
    isOutputClosed = true;
  } finally {
    // Waits for the acknowledgements. Rejects with the reason if an append failed.
    await producer.close().finally(() => {
      clearTimeout(silenceTimer);
      acks.summarize();
    });
  }
  if (isOutputClosed) throw acks.outputClosed();
  return undefined;
}

async function* recordsOf(
  context: Context,
  options: ProduceOptions,
  signal: AbortSignal,
): AsyncGenerator<RecordInput, void, undefined> {
  const { key, header: headers } = options;
  const common = { key: key === undefined ? undefined : Buffer.from(key), headers };
  if (options.value !== undefined) {
    for (const value of options.value) yield { ...common, value: Buffer.from(value) };
    return;
  }
  const read = READERS[options.format];
  let lineNumber = 0;
  let isText = true;
  const input = addAbortSignal(signal, context.stdin());
  for await (const line of readTextLines(input, "standard input", LINE_BYTES_MAX[options.format])) {
    lineNumber += 1;
    if (isText && options.format === "lines" && (!isUtf8(line) || line.includes(0))) {
      isText = false;
      warnOfEncoding(context, lineNumber);
    }
    const record = read(line, `line ${lineNumber}`);
    if (record !== undefined) yield withCommon(record, common);
  }
}

/** Values can have any bytes, but text in a legacy code page is probably a mistake: consumers would misread it. */
function warnOfEncoding({ terminal, json }: Context, lineNumber: number): void {
  if (json) return;
  terminal.warn(
    `line ${lineNumber} is not text in UTF-8; such lines are appended byte for byte. If the input is text in ` +
      "another encoding, convert it first, for example with iconv -f WINDOWS-1252 -t UTF-8",
  );
}

/** Returns undefined for a line without a record. `place` names the line in errors. */
type LineReader = (line: Uint8Array, place: string) => RecordInput | undefined;

const READERS: Readonly<Record<Format, LineReader>> = {
  lines: (value) => ({ value }),
  base64: (line, place) => ({
    value: decodeBase64(Buffer.from(line).toString("latin1").trim(), place),
  }),
  ndjson: readRecordLine,
};

/** Adds the key and the headers of the command line, unless the record has its own. */
function withCommon(
  record: RecordInput,
  common: Pick<RecordInput, "key" | "headers">,
): RecordInput {
  const { key = common.key, headers: own = [] } = record;
  const names = new Set(own.map((each) => each.key));
  const others = common.headers?.filter((each) => !names.has(each.key)) ?? [];
  return { ...record, key, headers: [...own, ...others] };
}

/** Prints acknowledgements in order, and a summary at the end. */
class Acks {
  readonly #context: Context;
  readonly #onFailure: () => void;
  #sent = 0;
  #acknowledged = 0;
  #first: number | undefined;
  #last: number | undefined;

  constructor(context: Context, onFailure: () => void) {
    this.#context = context;
    this.#onFailure = onFailure;
  }

  /** `close` of the producer reports why an append failed. */
  expect(ack: Promise<Ack>): void {
    this.#sent += 1;
    ack.then(
      (answer) => {
        this.#acknowledged += 1;
        this.#first ??= answer.offset;
        this.#last = answer.offset;
        if (this.#context.json) this.#context.out.json(answer);
      },
      () => this.#onFailure(),
    );
  }

  /** Warns if records were sent and none was acknowledged. */
  warnOfSilence(address: string, seconds: number): void {
    if (this.#context.json || this.#sent === 0 || this.#acknowledged > 0) return;
    this.#context.terminal.warn(`no answer from ${address} yet; waiting up to ${seconds} s`);
  }

  /** The error if standard output was closed before the end of the input. */
  outputClosed(): ProglogError {
    const appended = `${counted(this.#acknowledged, "record")} appended`;
    const sentence = `standard output was closed: ${appended}, and the rest of the input was not read`;
    return new ProglogError("STORAGE_FAILED", sentence);
  }

  summarize(): void {
    if (this.#context.json) return;
    const lost = this.#sent - this.#acknowledged;
    const open = lost === 0 ? "" : `, ${lost} not acknowledged`;
    const offsets = this.#first === undefined ? "" : `, offsets ${this.#first} to ${this.#last}`;
    this.#context.terminal.say(
      `${counted(this.#acknowledged, "record")} appended${offsets}${open}`,
    );
  }
}
