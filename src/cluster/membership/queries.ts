import { ProglogError } from "#base";
import { keyQueryName } from "#cluster/gossip";
import type {
  Codec,
  GossipEvent,
  KeyOperation,
  KeyReport,
  KeyResponse,
  QueryReply,
  QueryOptions,
} from "#cluster/gossip";
import type { GossipKeys } from "./dependencies.ts";
import { Inbox } from "./inbox.ts";

type QueryEvent = Extract<GossipEvent, { kind: "query-ack" | "query-response" | "query-done" }>;

/** Unread responses. The queue is bounded, because each member sends at most an ack and a response per query. */
type Replies = Inbox<QueryReply>;

/** Tracks the unfinished queries that this member has sent, by the id that the gossip state machine assigned. */
export class RunningQueries {
  readonly #running = new Map<number, Replies>();
  /** Buffers the responses that arrive synchronously while `run` starts a query, before the query's id is known. */
  #early: QueryEvent[] | undefined;

  /**
   * Immediately calls `begin`, which must send a query and return its id. The query's responses are buffered until the
   * caller iterates over them.
   */
  run(begin: () => number, signal?: AbortSignal): AsyncIterable<QueryReply> {
    const early: QueryEvent[] = (this.#early = []);
    try {
      const query = begin();
      const replies = new Inbox<QueryReply>();
      this.#running.set(query, replies);
      for (const event of early) this.take(event);
      return this.#read(query, replies, signal);
    } finally {
      this.#early = undefined;
    }
  }

  take(event: QueryEvent): void {
    const replies = this.#running.get(event.query);
    if (replies === undefined) {
      this.#early?.push(event);
      return;
    }
    if (event.kind === "query-ack") {
      replies.push({ kind: "ack", from: event.from });
    } else if (event.kind === "query-response") {
      replies.push({ kind: "response", from: event.from, payload: event.payload });
    } else {
      replies.end();
      this.#running.delete(event.query);
    }
  }

  close(): void {
    for (const replies of this.#running.values()) replies.end();
    this.#running.clear();
  }

  async *#read(
    query: number,
    replies: Replies,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<QueryReply, void, undefined> {
    try {
      for await (const some of replies.read(signal)) yield* some;
    } finally {
      this.#running.delete(query);
    }
  }
}

export type RunQuery = (query: QueryOptions, signal?: AbortSignal) => AsyncIterable<QueryReply>;

/**
 * Manages the gossip encryption keys of the cluster. Each operation is broadcast as a gossip query, and every member
 * applies it to its own keyring.
 */
export class KeyQueries {
  readonly #codec: Codec;
  readonly #query: RunQuery;

  constructor(codec: Codec, query: RunQuery) {
    this.#codec = codec;
    this.#query = query;
  }

  /**
   * Sends a key operation to all members. Resolves when all have responded or the query ends. `key` may be undefined
   * for the `list` operation.
   */
  async run(
    operation: KeyOperation,
    key: Uint8Array | undefined,
    membersCount: number,
    signal?: AbortSignal,
  ): Promise<KeyReport> {
    const payload =
      key === undefined ? new Uint8Array(0) : this.#codec.encodeSerf({ kind: "key-request", key });
    const messages = new Map<string, string>();
    const keys = new Map<string, number>();
    const primaryKeys = new Map<string, number>();
    let answered = 0;
    let failed = 0;
    for await (const reply of this.#query({ name: keyQueryName(operation), payload }, signal)) {
      if (reply.kind === "ack") continue;
      const said = this.#codec.decodeSerf(reply.payload);
      answered += 1;
      if (said?.kind !== "key-response") {
        failed += 1;
        messages.set(reply.from, "the member's response has an unknown format");
        continue;
      }
      if (!said.ok) failed += 1;
      if (said.text !== "") messages.set(reply.from, said.text);
      for (const held of said.keys) keys.set(held, (keys.get(held) ?? 0) + 1);
      const { primaryKey } = said;
      if (primaryKey !== "") primaryKeys.set(primaryKey, (primaryKeys.get(primaryKey) ?? 0) + 1);
      if (answered >= membersCount) break;
    }
    return { asked: membersCount, answered, failed, messages, keys, primaryKeys };
  }
}

/** Applies a key operation from a gossip query to this member's keyring, and returns the response. */
export function changeKeys(
  keys: GossipKeys,
  operation: KeyOperation,
  key: Uint8Array,
): KeyResponse {
  const none = { kind: "key-response", keys: [], primaryKey: "", text: "" } as const;
  if (keys.isEmpty) {
    return {
      ...none,
      ok: false,
      text: "this member has no gossip keys, because its gossip is not encrypted",
    };
  }
  try {
    if (operation === "list") {
      const held = keys.list();
      return { ...none, ok: true, keys: held, primaryKey: held[0] ?? "" };
    }
    keys[operation](key);
    return { ...none, ok: true };
  } catch (error) {
    return { ...none, ok: false, text: ProglogError.from(error).message };
  }
}
