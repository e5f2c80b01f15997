import { NOT_RETRYABLE, principalOf, ProglogError, validatedParts } from "#base";
import type { RecordInput, RecordValidator, Sharer, TopicSettings } from "#base";
import type { FindSchema, InvalidRecord, RecordPart, SchemaFormats } from "#schemas/formats";
import type { Topics } from "#server/service";
import type { RejectionLog } from "./rejections.ts";
import type { RegistryStore } from "./store.ts";
import type { RegistryTable } from "./table.ts";

export interface ValidatorDeps {
  readonly topics: Topics;
  /**
   * Returns a topic's settings, including uncommitted changes. Those changes precede any new append in the log, so they
   * apply to it.
   */
  readonly latestSettingsOf: (topic: string) => TopicSettings | undefined;
}

type Check = (parts: readonly RecordPart[], find: FindSchema) => Promise<readonly InvalidRecord[]>;

/** Checks the records of a topic `T` against the versions of the subjects `T-key` and `T-value`. */
export class Validator implements RecordValidator {
  readonly #deps: ValidatorDeps;
  readonly #store: RegistryStore;
  readonly #formats: SchemaFormats;
  readonly #rejections: RejectionLog;

  constructor(
    deps: ValidatorDeps,
    store: RegistryStore,
    formats: SchemaFormats,
    rejections: RejectionLog,
  ) {
    this.#rejections = rejections;
    this.#deps = deps;
    this.#store = store;
    this.#formats = formats;
  }

  async checkBatch(topic: string, batch: Uint8Array, sender: Sharer): Promise<void> {
    const client = principalOf(sender);
    const [invalid] = await this.#check(topic, async (parts, find) => {
      const first = await this.#formats.checkBatch(batch, parts, find, { client, sender, topic });
      return first === undefined ? [] : [first];
    });
    if (invalid === undefined) return;
    // `unchecked` means that the batch ran out of validation time. Report it as `costly`, which is not retryable,
    // because a retry of the same batch would run out of time again.
    const kind = invalid.kind === "unchecked" ? "costly" : invalid.kind;
    throw this.#reject(topic, client, { ...invalid, kind });
  }

  async checkRecords(
    topic: string,
    records: readonly RecordInput[],
    sender: Sharer,
  ): Promise<ReadonlyMap<number, ProglogError>> {
    const client = principalOf(sender);
    const invalid = await this.#check(topic, (parts, find) =>
      this.#formats.checkRecords(records, parts, find, { client, sender, topic }),
    );
    return new Map(
      invalid.map((each) => [each.position, this.#reject(topic, client, { ...each, position: 0 })]),
    );
  }

  #reject(topic: string, client: string, record: InvalidRecord): ProglogError {
    const topicId = this.#deps.topics.named(topic)?.id ?? -1;
    this.#rejections.add({ topic, topicId, client, reason: record.summary });
    return errorOf(topic, record);
  }

  /**
   * Returns the invalid records. The leader first validates against its local table, without a read barrier. Accepting
   * records this way is safe: a current leader has all schemas, and a deposed leader's append fails anyway.
   *
   * A rejection is final, so it must not rest on a stale table. If any record is invalid, this waits for a read barrier
   * and validates again if the table has changed.
   */
  async #check(topic: string, check: Check): Promise<readonly InvalidRecord[]> {
    const parts = validatedParts(this.#deps.latestSettingsOf(topic));
    if (parts === undefined) return [];
    const table = await (this.#deps.topics.isLeading ? this.#store.local() : this.#store.current());
    const { nextOffset } = table;
    const invalid = await check(parts, finderIn(table, topic));
    if (invalid.length === 0) return invalid;
    const current = await this.#store.current();
    const isSame = current === table && current.nextOffset === nextOffset;
    return isSame ? invalid : check(parts, finderIn(current, topic));
  }
}

function finderIn(table: RegistryTable, topic: string): FindSchema {
  return (part, name) => {
    const subject = `${topic}-${part}`;
    const isNamed = (id: number): boolean =>
      name === undefined || name === id || name === table.schema(id).guid;
    const found = table
      .subject(subject)
      .versions.findLast(({ id, deleted }) => !deleted && isNamed(id));
    if (found !== undefined) return table.resolved(table.schema(found.id));
    return name === undefined
      ? `the subject ${subject} has no schema: register one`
      : `schema ${name} is not registered under the subject ${subject}`;
  };
}

/**
 * A record that violates its schema gets `INVALID_ARGUMENT`, and one whose validation hit a limit gets
 * `RESOURCE_EXHAUSTED`. The latter is retryable for an `unchecked` record, where earlier records used up the time.
 */
function errorOf(
  topic: string,
  { kind, message, position, part, field }: InvalidRecord,
): ProglogError {
  const details = { topic, position: String(position), part, field };
  return new ProglogError(
    kind === "invalid" ? "INVALID_ARGUMENT" : "RESOURCE_EXHAUSTED",
    `the topic "${topic}" validates its records: ${message}`,
    { details: kind === "costly" ? { ...details, ...NOT_RETRYABLE } : details, notAppended: true },
  );
}
