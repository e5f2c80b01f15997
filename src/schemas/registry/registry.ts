import { ProglogError, systemClock, unknownTopic, withPrincipal } from "#base";
import type {
  CallSchemaRegistryRequest,
  CallSchemaRegistryResponse,
  RecordValidator,
  Refusals,
  Sender,
  Sharer,
} from "#base";
import { SchemaFormats } from "#schemas/formats";
import type { FindSchema } from "#schemas/formats";
import type { CallAccess, PartitionReader, RegistryControl, Topics } from "#server/service";
import { Decoding } from "./decoding.ts";
import { registryCodeOf } from "./errors.ts";
import * as limits from "./limits.ts";
import { SubjectAccess, topicOf } from "./permissions.ts";
import { readableSchemas } from "./reads.ts";
import { RejectionLog } from "./rejections.ts";
import type { Call } from "./request.ts";
import { dispatch } from "./routes.ts";
import { RegistryStore } from "./store.ts";
import type { StoreDeps } from "./store.ts";
import { Validator } from "./validator.ts";
import type { ValidatorDeps } from "./validator.ts";

/** The registry of one server. It reads nothing and starts no thread before its first use. */
export class SchemaRegistry implements RegistryControl, AsyncDisposable {
  readonly #formats: SchemaFormats;
  readonly validator: RecordValidator;
  readonly #topics: Topics;
  readonly #store: RegistryStore;
  readonly #decoding: Decoding;
  readonly #rejections: RejectionLog;

  constructor(deps: StoreDeps & ValidatorDeps) {
    this.#topics = deps.topics;
    this.#store = new RegistryStore(deps);
    this.#formats = new SchemaFormats(deps.observer);
    this.#decoding = new Decoding(this.#formats);
    this.#rejections = new RejectionLog(deps.observer, systemClock);
    this.validator = new Validator(deps, this.#store, this.#formats, this.#rejections);
  }

  async call(
    { method = "", path: target = "", body = "" }: CallSchemaRegistryRequest,
    access: CallAccess | undefined,
    signal?: AbortSignal,
    sender?: Sender,
  ): Promise<CallSchemaRegistryResponse> {
    const [path = ""] = target.split("?", 1);
    const call: Call = {
      store: this.#store,
      formats: this.#formats,
      access: new SubjectAccess(access, this.#topics),
      client: access?.caller.subject ?? "",
      sender,
      title: `${method} ${target.slice(0, limits.subjectCharsMax)}`,
      query: new URLSearchParams(target.slice(path.length)),
      body,
      signal,
    };
    try {
      const response = await dispatch(call, method, path);
      return {
        status: 200,
        body: typeof response === "string" ? response : JSON.stringify(response),
      };
    } catch (error) {
      const code = registryCodeOf(error);
      if (code === undefined) throw error;
      const response = { error_code: Number(code), message: ProglogError.from(error).message };
      return { status: Number(code.slice(0, 3)), body: JSON.stringify(response) };
    }
  }

  /** The topics whose subjects have versions or settings. Such a topic need not exist. */
  async topicsWithSubjects(signal?: AbortSignal): Promise<string[]> {
    const { subjects } = await this.#store.current(signal);
    return [...subjects.values()].flatMap(({ name, versions, config, mode }) => {
      const isEmpty = versions.length === 0 && config === undefined && mode === undefined;
      return isEmpty ? [] : (topicOf(name) ?? []);
    });
  }

  /** The reasons why this server rejected records for a topic while it was the leader. */
  rejectionsOf(topic: string): Refusals {
    const found = this.#topics.named(topic);
    if (found === undefined) throw unknownTopic(topic);
    return { refusals: this.#rejections.of(found.id) };
  }

  /**
   * Returns a view of the partition that decodes records to JSON. It uses any schema that the client may read, even one
   * that is registered under another topic's subject.
   */
  decoded(log: PartitionReader, access: CallAccess | undefined, sender: Sharer): PartitionReader {
    const reader = new SubjectAccess(access, this.#topics);
    const find: FindSchema = async (_part, name) => {
      if (name === undefined) return "the record does not specify a schema";
      // No read barrier is needed: a schema precedes its records in the log, so a server that has the record also has
      // the schema.
      const table = await this.#store.local();
      const [row] = readableSchemas(reader, table, name);
      return row === undefined ? `the schema ${name} is unknown` : table.resolved(row);
    };
    return this.#decoding.viewOf(log, find, withPrincipal(sender, access?.caller.subject ?? ""));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#store.close();
    await this.#formats[Symbol.asyncDispose]();
  }
}
