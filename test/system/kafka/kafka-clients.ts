/**
 * Kafka clients of other languages with one interface.
 *
 * `clients` has a program for each of them. It reads requests from its standard input, and
 * answers each with one line, both in JSON, with bytes in base64.
 */
import { execFile, spawn } from "node:child_process";
import type { ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import kafkajs from "kafkajs";
import { cleanEnvironment } from "../../support/program.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { installClient, programsFor } from "./clients/install.ts";
import type { KafkaClientName, KafkaFirstName } from "./clients/install.ts";

export type Codec = "none" | "gzip" | "snappy" | "lz4" | "zstd";
/** Bytes as text with one character for each, so that differences can be read. */
export type Bytes = string;

export interface SentRecord {
  /** Null: the client chooses one. */
  readonly partition: number | null;
  /** Null: the client takes the present time. */
  readonly time: number | null;
  readonly key: Bytes | null;
  readonly value: Bytes | null;
  readonly headers: readonly { readonly name: string; readonly value: Bytes | null }[];
}

export interface KafkaRecord extends SentRecord {
  readonly partition: number;
  readonly time: number;
  readonly offset: number;
}

export interface Sending {
  readonly servers: string;
  readonly topic: string;
  readonly records: readonly SentRecord[];
  readonly codec?: Codec;
  /** Default: true. */
  readonly idempotent?: boolean;
  /** How long the Java client waits for an unknown topic. Default: a minute. */
  readonly topicWaitMs?: number;
}

export interface Reading {
  readonly servers: string;
  readonly topic: string;
  /** The first offset of each partition. */
  readonly from: readonly number[];
  /** Resolve with this number of records. */
  readonly count: number;
  /** Where to continue if the partition does not have the offset. Default: reject. */
  readonly reset?: "earliest" | "latest";
}

export type Place = readonly [partition: number, offset: number];

export interface KafkaWriter {
  /** Resolves with the partition and the offset of each record, if the client reports them. */
  produce(sending: Sending): Promise<readonly Place[]>;
}

export interface KafkaReader {
  /** Resolves with the records in the order in which the client returns them. */
  read(reading: Reading): Promise<readonly KafkaRecord[]>;
}

export type AnyClientName = KafkaClientName | "kcat";

/** The options of a test that needs these clients. */
export function needsClients(...names: readonly (AnyClientName | KafkaFirstName)[]): {
  skip?: string;
} {
  const programs = names.flatMap((name) => (name === "kcat" ? [name] : programsFor(name)));
  const missing = [...new Set(programs)].filter((name) => !commandExists(name));
  return skipUnless(missing.length === 0, `the programs ${missing.join(", ")}`);
}

/** Enough for any request; our programs have shorter limits. */
const PATIENCE_MS = 300_000;

/** One of our programs in its own process. */
export class KafkaProgram implements KafkaWriter, KafkaReader, AsyncDisposable {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #answers: AsyncIterator<string>;
  #said = "";

  private constructor([program, ...args]: readonly [string, ...string[]]) {
    this.#child = spawn(program, args, {
      env: cleanEnvironment(),
      stdio: ["pipe", "pipe", "pipe"],
    });
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#said = (this.#said + text).slice(-10_000);
    });
    // A process that ended is reported by the next request.
    this.#child.stdin.on("error", () => undefined);
    this.#answers = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  static async start(name: KafkaClientName): Promise<KafkaProgram> {
    return new KafkaProgram(await installClient(name));
  }

  async produce({ records, ...sending }: Sending): Promise<readonly Place[]> {
    const sent = records.map((record) => withBytes(record, toBase64));
    const { places } = await this.ask<{ readonly places: readonly Place[] }>("produce", {
      ...sending,
      records: sent,
    });
    return places;
  }

  async read(reading: Reading): Promise<readonly KafkaRecord[]> {
    const answer = await this.ask<{ readonly records: readonly KafkaRecord[] }>("read", reading);
    return answer.records.map((record) => withBytes(record, fromBase64));
  }

  /** The first offset of partition 0 at or after each time; −1 if there is none. */
  async offsetsAt(
    asked: Pick<Reading, "servers" | "topic">,
    times: readonly number[],
  ): Promise<readonly number[]> {
    const request = { ...asked, times };
    const { offsets } = await this.ask<{ readonly offsets: readonly number[] }>(
      "offsetsAt",
      request,
    );
    return offsets;
  }

  /** One request at a time. Rejects with the error of the client. */
  async ask<T>(what: string, request: object = {}): Promise<T> {
    this.#child.stdin.write(`${JSON.stringify({ do: what, ...request })}\n`);
    const late = AbortSignal.timeout(PATIENCE_MS);
    const answer = await Promise.race([this.#answers.next(), once(late, "abort")]);
    if (Array.isArray(answer) || answer.done === true) {
      throw new Error(`the client does not answer ${what}: ${this.#said}`);
    }
    const parsed = JSON.parse(answer.value) as T & { readonly error?: string };
    if (parsed.error !== undefined) throw new Error(parsed.error);
    return parsed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { exitCode, signalCode } = this.#child;
    if (exitCode !== null || signalCode !== null) return;
    const ended = once(this.#child, "exit");
    this.#child.kill("SIGKILL");
    await ended;
  }
}

const BETWEEN = "\t";

/** Debian's command line with librdkafka. All records have the headers of the first one, and no time. */
export const kcat: KafkaWriter & KafkaReader = {
  async produce({ servers, topic, records, codec = "none", idempotent = true }) {
    const headers = (records[0]?.headers ?? []).flatMap(({ name, value }) => [
      "-H",
      value === null ? name : `${name}=${value}`,
    ]);
    const partition = records[0]?.partition ?? -1;
    const settings = [`enable.idempotence=${idempotent}`, "partitioner=murmur2_random"];
    const args = ["-P", "-b", servers, "-t", topic, "-p", `${partition}`, "-z", codec];
    // -Z: an empty key or value is null.
    args.push("-Z", "-K", BETWEEN, ...headers, ...settings.flatMap((each) => ["-X", each]));
    const lines = records.map(({ key, value }) => `${key ?? ""}${BETWEEN}${value ?? ""}\n`);
    await runKcat(args, Buffer.from(lines.join(""), "latin1"));
    return [];
  },

  async read({ servers, topic, from, count, reset }) {
    const records: KafkaRecord[] = [];
    for (const [partition, offset] of from.entries()) {
      const args = ["-C", "-J", "-q", "-e", "-b", servers, "-t", topic, "-p", `${partition}`];
      args.push("-o", `${offset}`, "-X", `auto.offset.reset=${reset ?? "error"}`);
      const output = await runKcat(args);
      for (const line of output.split("\n").filter((each) => each !== "")) {
        records.push(ofKcat(JSON.parse(line) as KcatRecord));
      }
    }
    if (records.length < count) throw new Error(`only ${records.length} records arrived`);
    return records;
  },
};

interface KcatRecord {
  readonly partition: number;
  readonly offset: number;
  readonly ts: number;
  readonly key: string | null;
  readonly payload: string | null;
  readonly headers?: readonly (string | null)[];
}

function ofKcat({ partition, offset, ts: time, key, payload, headers = [] }: KcatRecord) {
  const pairs = headers.flatMap((name, at) =>
    at % 2 === 0 ? [{ name: name ?? "", value: headers[at + 1] ?? null }] : [],
  );
  const record = { partition, offset, time, key, value: payload, headers: pairs };
  return withBytes(record, (text) => Buffer.from(text).toString("latin1"));
}

export async function runKcat(args: readonly string[], input = Buffer.alloc(0)): Promise<string> {
  return await new Promise((resolve, reject) => {
    const options = { timeout: 60_000, maxBuffer: 1 << 28 };
    const child = execFile("kcat", args, options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else reject(new Error(`${error.message} ${stderr}`));
    });
    child.stdin?.end(input);
  });
}

/** In this process. It has no null headers, and cannot read without a consumer group. */
export const kafkajsWriter: KafkaWriter = {
  async produce({ servers, topic, records, codec = "none", idempotent = true }) {
    const { CompressionTypes, Kafka, logLevel, Partitioners } = kafkajs;
    const retry = { retries: 3, initialRetryTime: 20 };
    const client = new Kafka({ brokers: [servers], logLevel: logLevel.NOTHING, retry });
    const createPartitioner = Partitioners.DefaultPartitioner;
    const producer = client.producer({ idempotent, createPartitioner });
    await producer.connect();
    try {
      const messages = records.map(({ partition, time, key, value, headers }) => ({
        ...(partition === null ? {} : { partition }),
        ...(time === null ? {} : { timestamp: `${time}` }),
        key: inBuffer(key),
        value: inBuffer(value),
        headers: Object.fromEntries(
          headers.map((each) => [each.name, inBuffer(each.value) ?? undefined]),
        ),
      }));
      const compression = codec === "gzip" ? CompressionTypes.GZIP : CompressionTypes.None;
      await producer.send({ topic, messages, compression });
      return [];
    } finally {
      await producer.disconnect();
    }
  },
};

function inBuffer(bytes: Bytes | null): Buffer | null {
  return bytes === null ? null : Buffer.from(bytes, "latin1");
}

function toBase64(bytes: Bytes): string {
  return Buffer.from(bytes, "latin1").toString("base64");
}

function fromBase64(text: string): Bytes {
  return Buffer.from(text, "base64").toString("latin1");
}

function withBytes<T extends SentRecord>(record: T, change: (bytes: string) => string): T {
  const { key, value, headers } = record;
  return {
    ...record,
    key: key === null ? null : change(key),
    value: value === null ? null : change(value),
    headers: headers.map((header) => ({
      name: header.name,
      value: header.value === null ? null : change(header.value),
    })),
  };
}
