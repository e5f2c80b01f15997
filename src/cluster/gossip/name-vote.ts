import type { GossipContext } from "./context.ts";
import * as limits from "./limits.ts";
import { sameAddress } from "./member.ts";
import type { Address, ConflictResponse } from "./message.ts";
import { INTERNAL_PREFIX, type Queries } from "./queries.ts";
import type { IncomingQuery } from "./ready.ts";
import type { Roster } from "./roster.ts";

export const CONFLICT_QUERY: string = `${INTERNAL_PREFIX}conflict`;

/** Pings the address for up to `ms` milliseconds, and calls `onAck` if a member with this name responds. */
export type Call = (to: Address, name: string, ms: number, onAck: () => void) => void;

/**
 * Decides which process keeps a name that two processes use, because gossip cannot tell them apart. When another
 * address claims this member's name, this member asks all members which address they have for the name.
 *
 * This member must stop if the majority reports a different address and the other process responds to a ping. Serf
 * omits the ping, but it matters after a crash and restart: until the crash is detected, the majority still reports
 * this member's old address, where no process is running.
 */
export class NameVote {
  readonly #context: GossipContext;
  readonly #queries: Queries;
  readonly #roster: Roster;
  readonly #call: Call;
  #nextTick = 0;

  constructor(context: GossipContext, queries: Queries, roster: Roster, call: Call) {
    this.#context = context;
    this.#queries = queries;
    this.#roster = roster;
    this.#call = call;
  }

  /** Starts a vote, at a limited rate, so that forged messages cannot cause a flood of queries. */
  begin(claimed: Address): void {
    const { name, now, codec, address, outbox } = this.#context;
    if (now < this.#nextTick || this.#queries.isFull) return;
    this.#nextTick = now + this.#context.ticks(limits.gossipConflictIntervalMs);
    let asked = 0;
    let forUs = 0;
    let isOtherThere = false;
    this.#call(claimed, name, limits.gossipConflictIntervalMs / 2, () => (isOtherThere = true));
    const payload = new TextEncoder().encode(name);
    this.#queries.ask(
      { name: CONFLICT_QUERY, payload },
      {
        responded: (_from, bytes) => {
          const response = codec.decodeSerf(bytes);
          if (response?.kind !== "conflict-response") return;
          asked += 1;
          if (response.member !== null && sameAddress(response.member.address, address)) forUs += 1;
        },
        done: () => {
          // If no member responded, keep running: there is no evidence that another member owns the name. (A Serf agent
          // would shut down in that case.)
          if (asked === 0 || forUs > asked / 2 || !isOtherThere) return;
          outbox.event({ kind: "conflict-lost", membersFor: forUs, membersAsked: asked });
        },
      },
    );
  }

  /** Responds to another member's name conflict query. The owner of the disputed name does not vote. */
  respond(query: IncomingQuery): void {
    const name = new TextDecoder().decode(query.payload);
    if (name === this.#context.name) return;
    const entry = this.#roster.get(name);
    // Only the address matters. The tags are omitted, so that the response always fits the size limit.
    const member = entry === undefined ? null : { ...this.#roster.view(entry), tags: {} };
    const response: ConflictResponse = { kind: "conflict-response", member };
    this.#queries.respond(query, this.#context.codec.encodeSerf(response));
  }
}
