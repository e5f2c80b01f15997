import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  batchCodec,
  limits as baseLimits,
  printable,
  ProglogError,
  Semaphore,
  silentObserver,
} from "#base";
import type { Observer, RecordCursor, RecordInput } from "#base";
import { cursorIn, inflateWhole } from "#storage/compression";
import type { Schema } from "./format.ts";
import * as limits from "./limits.ts";
import { Payloads, SCHEMA_HEADERS } from "./payloads.ts";
import type { RecordPart, SchemaName } from "./payloads.ts";
import type { Problem, ReadJob, ReadResult } from "./thread/jobs.ts";
import { checkedBytes, problemText, Threads } from "./thread/threads.ts";
import type { Thread, Turn } from "./thread/threads.ts";

/**
 * The schema with an id or a GUID, or the one for records that name none. A text says why there is no
 * such schema.
 */
export type FindSchema = (
  part: RecordPart,
  name: number | string | undefined,
) => Schema | string | Promise<Schema | string>;

export interface InvalidRecord {
  /** From 0. */
  readonly position: number;
  readonly part: RecordPart;
  /** Empty if the whole key or value is invalid. */
  readonly field: string;
  readonly message: string;
}

export interface DecodedPart extends SchemaName {
  readonly position: number;
  readonly json: string;
}

interface Reading extends Turn {
  readonly goal: ReadJob["goal"];
  readonly parts: readonly RecordPart[];
  readonly find: FindSchema;
  readonly count?: number;
}

/** The result of one turn in a thread. The records before `end` are finished. */
interface Slice {
  readonly end: number;
  readonly outcomes: readonly { position: number; of: SchemaName; outcome: Problem | string }[];
}

/** Methods reject with `INVALID_ARGUMENT` if a schema is invalid or beyond a limit. */
export class SchemaFormats implements AsyncDisposable {
  readonly #threads: Threads;
  readonly #inflated = new Semaphore(limits.inflatedBatchesMax);

  constructor(observer: Observer = silentObserver) {
    this.#threads = new Threads(observer);
  }

  /** Both results are valid texts of the schema. Protobuf may be given as a descriptor in base64. */
  async parse(schema: Schema, turn: Turn = {}): Promise<{ canonical: string; normalized: string }> {
    checkedBytes(schema);
    const texts = await this.#threads.use(turn, (thread) => thread.run("parse", schema));
    checkedBytes({ ...schema, text: texts.canonical });
    return texts;
  }

  /** The descriptor of a Protobuf schema, in base64. */
  serialize(schema: Schema, turn: Turn = {}): Promise<string> {
    return this.#threads.use(turn, (thread) => thread.run("serialize", schema));
  }

  /** Why the reader cannot read the writer's records. Empty if it can. */
  async compare(
    reader: Schema,
    writer: Schema,
    options: Turn & { readonly isLenient?: boolean | undefined } = {},
  ): Promise<string[]> {
    if (reader.type !== writer.type) return [`${writer.type} cannot be read as ${reader.type}`];
    const reasons = await this.#threads.use(options, async (thread) =>
      thread.run(
        "compare",
        await thread.keyOf(reader),
        await thread.keyOf(writer),
        options.isLenient === true,
      ),
    );
    return reasons.map(printable);
  }

  /** The first invalid record of a batch in any codec. Rejects if the batch itself cannot be read. */
  async checkBatch(
    batch: Uint8Array,
    parts: readonly RecordPart[],
    find: FindSchema,
    turn: Turn = {},
  ): Promise<InvalidRecord | undefined> {
    const [codec, block] = [batchCodec(batch), batch.subarray(BATCH_OVERHEAD_BYTES)];
    const check = async (records?: Uint8Array): Promise<InvalidRecord | undefined> => {
      const slices = this.#read(cursorIn(batch, records), {
        goal: "first problem",
        parts,
        find,
        ...turn,
      });
      for await (const { outcomes } of slices)
        if (outcomes[0]) return invalidRecord(outcomes[0], 0, ` of record ${outcomes[0].position}`);
      return undefined;
    };
    if (codec === BATCH_CODEC.none) return check();
    const inflate = (): Promise<Uint8Array> =>
      inflateWhole(block, baseLimits.largeBatchBytesMax, codec, turn.client);
    return this.#inflated.run(() => inflate().then(check), turn.client);
  }

  /** All invalid records, each once. They are separate appends, so messages have no position. */
  async checkRecords(
    records: readonly RecordInput[],
    parts: readonly RecordPart[],
    find: FindSchema,
    turn: Turn = {},
  ): Promise<InvalidRecord[]> {
    const found: InvalidRecord[] = [];
    const builder = new BatchBuilder();
    for (let first = 0, next = 0; first < records.length; first = next) {
      while (next < records.length && builder.addChecked(records[next] as RecordInput, 0))
        next += 1;
      const cursor = cursorIn(builder.finish(), undefined);
      for await (const { outcomes } of this.#read(cursor, {
        goal: "all problems",
        parts,
        find,
        ...turn,
      })) {
        found.push(...outcomes.map((outcome) => invalidRecord(outcome, first)));
      }
    }
    return found.filter(({ position }, at) => position !== found[at - 1]?.position);
  }

  /**
   * Decodes the next records of a cursor, as many as fit into one turn and at most `count`. Returns their
   * number, and those of their keys and values that can be decoded.
   */
  async decode(
    cursor: RecordCursor,
    count: number,
    find: FindSchema,
    turn: Turn = {},
  ): Promise<{ count: number; parts: DecodedPart[] }> {
    const parts: DecodedPart[] = [];
    for await (const { end, outcomes } of this.#read(cursor, {
      goal: "json",
      parts: ["key", "value"],
      find,
      count,
      ...turn,
    })) {
      for (const { position, of, outcome: json } of outcomes) {
        if (typeof json === "string") parts.push({ position, json, ...of });
      }
      if (end > 0) return { count: end, parts: parts.filter(({ position }) => position < end) };
    }
    return { count: 0, parts };
  }

  async *#read(cursor: RecordCursor, reading: Reading): AsyncGenerator<Slice> {
    const { goal, parts, find, count = Infinity } = reading;
    let spentMs = 0;
    for (let first = 0; ;) {
      const payloads = new Payloads(cursor, parts, first, count);
      const { names, positions, end } = payloads;
      if (end === first) return;
      first = end;
      const schemas = await Promise.all(names.map((name) => schemaFor(name, find)));
      if (
        names.length === 0 ||
        (goal === "json" && schemas.every((each) => typeof each === "string"))
      ) {
        yield { end, outcomes: [] };
        continue;
      }
      const job = {
        goal,
        bytes: payloads.copyBytes(),
        spans: new Int32Array(payloads.spans),
        from: 0,
      };
      while (job.from < positions.length) {
        if (spentMs > limits.batchDeadlineMs)
          schemas.fill("checking its batch takes too long; send fewer records at once");
        const result = await this.#threads.use(reading, (thread) => {
          spentMs -= thread.spentMs;
          return readIn(thread, job, schemas, names).finally(() => (spentMs += thread.spentMs));
        });
        job.from = result.next;
        const outcomes = result.outcomes.map(([at, outcome]) => ({
          position: positions[at] as number,
          of: payloads.nameOf(at),
          outcome,
        }));
        yield { end: positions[job.from] ?? end, outcomes };
      }
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#threads[Symbol.asyncDispose]();
  }
}

async function schemaFor({ part, name }: SchemaName, find: FindSchema): Promise<Schema | string> {
  if (name === null) return `its header ${SCHEMA_HEADERS[part]} has no id or GUID`;
  const schema = await find(part, name);
  if (name !== undefined || typeof schema === "string" || schema.type === "JSON") return schema;
  return `it names no schema; write it with a registry's serializer for ${schema.type}`;
}

/**
 * If a schema or a payload ends the thread, it gets the reason in place of its schema, and nothing
 * counts as read. The next turn then reads the others again.
 */
async function readIn(
  thread: Thread,
  job: Omit<ReadJob, "schemas">,
  schemas: (Schema | string)[],
  names: readonly SchemaName[],
): Promise<ReadResult> {
  const loaded: ReadJob["schemas"][number][] = [];
  try {
    for (const [at, schema] of schemas.entries()) {
      loaded.push(
        typeof schema === "string"
          ? schema
          : { key: await thread.keyOf(schema), indexes: names[at]?.indexes },
      );
    }
    thread.progress[0] = job.from;
    return await thread.run("read", { schemas: loaded, ...job });
  } catch (caught) {
    const isRefusal = caught instanceof ProglogError && caught.code === "INVALID_ARGUMENT";
    if (!isRefusal || schemas.every((each) => typeof each === "string")) throw caught;
    if (loaded.length < schemas.length)
      schemas[loaded.length] = `its schema cannot be used: ${caught.message}`;
    else job.spans[3 * Atomics.load(thread.progress, 0) + 2] = schemas.push(caught.message) - 1;
    return { next: job.from, outcomes: [] };
  }
}

function invalidRecord(
  { position, of: { part }, outcome }: Slice["outcomes"][number],
  first: number,
  ofRecord = "",
): InvalidRecord {
  const problem = outcome as Problem;
  const message = `the ${part}${ofRecord} does not fit the schema: ${problemText(problem)}`;
  return { position: first + position, part, field: printable(problem.field), message };
}
