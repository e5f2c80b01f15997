/** An API of the Kafka protocol: its versions, and the codecs of its request and response. */
import { invalid, ProglogError } from "#base";
import { structCodec } from "./codec.ts";
import type { StructCodec } from "./codec.ts";
import type { Decoded, Encodable, Fields } from "./fields.ts";
import type { WireReader, WireWriter } from "./wire.ts";

export interface ApiTable {
  readonly key: number;
  readonly name: string;
  /** The supported versions. */
  readonly min: number;
  readonly max: number;
  /** The first version with compact lengths and tagged fields. */
  readonly flexibleFrom?: number;
  readonly request: Fields;
  readonly response: Fields;
}

export class Api<Table extends ApiTable = ApiTable> {
  readonly key: number;
  readonly name: string;
  readonly min: number;
  readonly max: number;
  readonly table: Table;
  readonly #requests: MessageCodecs;
  readonly #responses: MessageCodecs;

  constructor(table: Table) {
    this.key = table.key;
    this.name = table.name;
    this.min = table.min;
    this.max = table.max;
    this.table = table;
    this.#requests = new MessageCodecs(table, "request");
    this.#responses = new MessageCodecs(table, "response");
  }

  supports(version: number): boolean {
    return version >= this.min && version <= this.max;
  }

  /** Whether a version has compact lengths and tagged fields. */
  isFlexible(version: number): boolean {
    return isFlexible(this.table, version);
  }

  /**
   * Reads the request after its header, and ignores bytes that follow it. Byte values are views of the
   * message. Throws `INVALID_ARGUMENT`.
   */
  decodeRequest(reader: WireReader, version: number): Decoded<Table["request"]> {
    return this.#requests.decode(reader, version) as Decoded<Table["request"]>;
  }

  /** Like `decodeRequest`, but yields periodically, so that a request for 100,000 topics need not block the event loop. */
  decodeRequestInSteps(
    reader: WireReader,
    version: number,
  ): Generator<void, Decoded<Table["request"]>> {
    return this.#requests.decodeInSteps(reader, version) as Generator<
      void,
      Decoded<Table["request"]>
    >;
  }

  encodeRequest(writer: WireWriter, value: Encodable<Table["request"]>, version: number): void {
    this.#requests.codec(version).write(writer, value);
  }

  decodeResponse(reader: WireReader, version: number): Decoded<Table["response"]> {
    return this.#responses.decode(reader, version) as Decoded<Table["response"]>;
  }

  /** Fields that the version does not have are left out. */
  encodeResponse(writer: WireWriter, value: Encodable<Table["response"]>, version: number): void {
    this.#responses.codec(version).write(writer, value);
  }

  /**
   * Like `encodeResponse`, but yields periodically, so that a response with 100,000 topics need not block the event
   * loop.
   */
  encodeResponseInSteps(
    writer: WireWriter,
    value: Encodable<Table["response"]>,
    version: number,
  ): Generator<void, void> {
    return this.#responses.codec(version).writeInSteps(writer, value);
  }
}

export function api<Table extends ApiTable>(table: Table): Api<Table> {
  return new Api(table);
}

/** The request of an API as a server receives it, for example `RequestOf<typeof METADATA>`. */
export type RequestOf<Type> = Type extends Api<infer Table> ? Decoded<Table["request"]> : never;

/** The response of an API as a server sends it. Fields with a default can be omitted. */
export type ResponseOf<Type> = Type extends Api<infer Table> ? Encodable<Table["response"]> : never;

function isFlexible({ flexibleFrom = Infinity }: ApiTable, version: number): boolean {
  return version >= flexibleFrom;
}

/** The codecs of all versions of a message. They are built when they are first needed. */
class MessageCodecs {
  readonly #table: ApiTable;
  readonly #kind: "request" | "response";
  readonly #codecs = new Map<number, StructCodec>();

  constructor(table: ApiTable, kind: "request" | "response") {
    this.#table = table;
    this.#kind = kind;
  }

  decode(reader: WireReader, version: number): Record<string, unknown> {
    const codec = this.codec(version);
    try {
      const message = codec.read(reader);
      // Kafka ignores trailing bytes in a request, and librdkafka relies on that when it lists all topics.
      if (this.#kind === "response") reader.finish();
      return message;
    } catch (error) {
      throw this.#malformed(error, version);
    }
  }

  *decodeInSteps(reader: WireReader, version: number): Generator<void, Record<string, unknown>> {
    const codec = this.codec(version);
    try {
      return yield* codec.readInSteps(reader, { elements: 0 });
    } catch (error) {
      throw this.#malformed(error, version);
    }
  }

  #malformed(error: unknown, version: number): unknown {
    if (!(error instanceof ProglogError)) return error;
    const subject = `the ${this.#table.name} ${this.#kind} (version ${version})`;
    return new ProglogError("INVALID_ARGUMENT", `${subject} is malformed: ${error.message}`, {
      cause: error,
    });
  }

  codec(version: number): StructCodec {
    let codec = this.#codecs.get(version);
    if (codec === undefined) {
      const { name, min, max } = this.#table;
      if (!(version >= min && version <= max)) {
        throw invalid(`${name} version ${version} is not supported; use versions ${min} to ${max}`);
      }
      codec = structCodec(this.#table[this.#kind], version, isFlexible(this.#table, version));
      this.#codecs.set(version, codec);
    }
    return codec;
  }
}
