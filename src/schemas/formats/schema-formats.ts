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
import type { Leniency, ParsedTexts, Schema } from "./format.ts";
import * as limits from "./limits.ts";
import { Payloads, SCHEMA_HEADERS } from "./payloads.ts";
import type { RecordPart, SchemaName } from "./payloads.ts";
import type { LoadedName, ReadJob, ReadResult } from "./thread/jobs.ts";
import { checkedBytes, partyOf, problemText, Threads } from "./thread/threads.ts";
import type { Thread, Requester } from "./thread/threads.ts";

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

/** What reading a key or value has found. A valid one that is only checked has no outcome. */
export interface Outcome extends InvalidRecord, SchemaName {
  /** If this is defined, `field` and `message` are empty. */
  readonly json?: string;
}

/** A text says why there is no schema. With null, that is no problem. */
type Found = Schema | string | null;

interface Reading extends Requester {
  readonly goal: ReadJob["goal"];
  readonly parts: readonly RecordPart[];
  readonly find: FindSchema;
  readonly count?: number;
}

/** The result of one use of a thread. The records before `end` are finished. */
interface Slice {
  readonly end: number;
  readonly outcomes: readonly Outcome[];
}

/** Methods reject with `INVALID_ARGUMENT` if a schema is invalid or beyond a limit. */
export class SchemaFormats implements AsyncDisposable {
  readonly #threads: Threads;
  readonly #inflated = new Semaphore(limits.inflatedBatchesMax);

  constructor(observer: Observer = silentObserver) {
    this.#threads = new Threads(observer);
  }

  /** Both texts are valid. Protobuf may be given as a descriptor in base64. */
  async parse(schema: Schema, requester: Requester = {}): Promise<ParsedTexts> {
    checkedBytes(schema);
    const texts = await this.#threads.use(requester, (thread) => thread.run("parse", schema));
    checkedBytes({ ...schema, text: texts.canonical });
    return texts;
  }

  /** The descriptor of a Protobuf schema, in base64. */
  serialize(schema: Schema, requester: Requester = {}): Promise<string> {
    return this.#threads.use(requester, (thread) => thread.run("serialize", schema));
  }

  /** Why the reader cannot read the writer's records. Empty if it can. */
  async compare(
    reader: Schema,
    writer: Schema,
    options: Requester & { readonly leniency?: Leniency } = {},
  ): Promise<string[]> {
    if (reader.type !== writer.type) return [`${writer.type} cannot be read as ${reader.type}`];
    const reasons = await this.#threads.use(options, async (thread) => {
      const keys = [await thread.keyOf(reader), await thread.keyOf(writer)] as const;
      return thread.run("compare", ...keys, options.leniency ?? "none");
    });
    return reasons.map(printable);
  }

  /** The first invalid record of a batch in any codec. Rejects if the batch itself cannot be read. */
  async checkBatch(
    batch: Uint8Array,
    parts: readonly RecordPart[],
    find: FindSchema,
    requester: Requester = {},
  ): Promise<InvalidRecord | undefined> {
    const [codec, block] = [batchCodec(batch), batch.subarray(BATCH_OVERHEAD_BYTES)];
    const check = async (records?: Uint8Array): Promise<InvalidRecord | undefined> => {
      const slices = this.#read(cursorIn(batch, records), {
        goal: "check",
        parts,
        find,
        ...requester,
      });
      for await (const { outcomes } of slices)
        if (outcomes[0]) return invalidRecord(outcomes[0], 0, ` of record ${outcomes[0].position}`);
      return undefined;
    };
    if (codec === BATCH_CODEC.none) return check();
    const inflate = (): Promise<Uint8Array> =>
      inflateWhole(block, baseLimits.largeBatchBytesMax, codec, requester.client);
    return this.#inflated.run(() => inflate().then(check), partyOf(requester));
  }

  /** All invalid records, each once. They are separate appends, so messages have no position. */
  async checkRecords(
    records: readonly RecordInput[],
    parts: readonly RecordPart[],
    find: FindSchema,
    requester: Requester = {},
  ): Promise<InvalidRecord[]> {
    const found: InvalidRecord[] = [];
    const builder = new BatchBuilder();
    for (let first = 0, next = 0; first < records.length; first = next) {
      while (next < records.length && builder.addChecked(records[next] as RecordInput, 0))
        next += 1;
      const cursor = cursorIn(builder.finish(), undefined);
      for await (const { outcomes } of this.#read(cursor, {
        goal: "check",
        parts,
        find,
        ...requester,
      })) {
        found.push(...outcomes.map((outcome) => invalidRecord(outcome, first)));
      }
    }
    return found.filter(({ position }, at) => position !== found[at - 1]?.position);
  }

  /** Decodes the next records of a cursor: at least one, and up to `count` if they fit into one slice. */
  async decode(
    cursor: RecordCursor,
    count: number,
    find: FindSchema,
    requester: Requester,
  ): Promise<Slice> {
    const reading: Reading = { goal: "decode", parts: ["key", "value"], find, count, ...requester };
    const outcomes: Outcome[] = [];
    for await (const slice of this.#read(cursor, reading)) {
      outcomes.push(...slice.outcomes);
      if (slice.end > 0) return { end: slice.end, outcomes };
    }
    return { end: 0, outcomes };
  }

  async *#read(cursor: RecordCursor, reading: Reading): AsyncGenerator<Slice> {
    const { goal, parts, find, count = Infinity } = reading;
    let spentMs = 0;
    for (let first = 0; ;) {
      const payloads = new Payloads(cursor, parts, first, count);
      const { names, positions, end } = payloads;
      if (end === first) return;
      first = end;
      const found = await Promise.all(names.map((name) => schemaFor(name, find)));
      // Other binary data can look as if it named a schema.
      const schemas = found.map((each) =>
        goal === "decode" && typeof each === "string" ? null : each,
      );
      if (schemas.every((each) => each === null)) {
        yield { end, outcomes: [] };
        continue;
      }
      const spans = new Int32Array(payloads.spans);
      const job = { goal, bytes: payloads.copyBytes(), spans, from: 0 };
      while (job.from < positions.length) {
        if (spentMs > limits.batchDeadlineMs)
          schemas.fill("checking its batch takes too long; send fewer records at once");
        const result = await this.#threads.use(reading, (thread) =>
          readIn(thread, job, schemas, names).finally(() => (spentMs += thread.spentMs)),
        );
        job.from = result.next;
        const outcomes = result.outcomes.map(([at, read]): Outcome => {
          const where = { position: positions[at] as number, ...payloads.nameOf(at) };
          if (typeof read === "string") return { json: read, field: "", message: "", ...where };
          return { field: printable(read.field), message: problemText(read), ...where };
        });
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
 * counts as read. The next slice then reads the others again.
 */
async function readIn(
  thread: Thread,
  job: Omit<ReadJob, "schemas">,
  schemas: Found[],
  names: readonly SchemaName[],
): Promise<ReadResult> {
  const loaded: (LoadedName | string | null)[] = [];
  try {
    for (const [at, schema] of schemas.entries()) {
      if (schema === null || typeof schema === "string") loaded.push(schema);
      else loaded.push({ key: await thread.keyOf(schema), indexes: names[at]?.indexes });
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

function invalidRecord(outcome: Outcome, first: number, ofRecord = ""): InvalidRecord {
  const { position, part, field } = outcome;
  const message = `the ${part}${ofRecord} does not fit the schema: ${outcome.message}`;
  return { position: first + position, part, field, message };
}
