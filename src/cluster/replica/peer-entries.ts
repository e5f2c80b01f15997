import { ProglogError } from "#base";
import type { Clock, Entry } from "#base";
import type { FetchedEntries, FetchEntries, PeerMessage, ReplicaId } from "#cluster/raft";
import { checkReceived } from "./consensus/entry-checks.ts";
import type { Peers, ReplicaLog } from "./dependencies.ts";
import * as limits from "./limits.ts";

export interface PeerEntriesDeps {
  readonly log: ReplicaLog;
  readonly name: string;
  readonly replicaId: ReplicaId;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly commitIndex: () => number;
  /** Replicas that may have missing entries, the leader first. */
  readonly sources: () => readonly ReplicaId[];
  readonly leader: () => ReplicaId;
  readonly readBarrier: () => Promise<void>;
  /** Whether this replica must not become a voter yet. It then answers no ping. */
  readonly isIncomplete: () => boolean;
}

/** Undefined if none has come in time. */
type Answer = readonly Entry[] | undefined;

/** No entry has this index, so replicas of all releases answer a request for it at once. */
const PING_INDEX = 0;

/** Requests committed entries from other replicas outside of Raft, and answers their requests. */
export class PeerEntries {
  readonly #deps: PeerEntriesDeps;
  /** By the number of the request. Each caller waits for one request to a replica at a time. */
  readonly #asked = new Map<number, (answer: Answer) => void>();
  #requests = 0;
  #isClosed = false;
  /** The sources that have answered a ping. The one that has last returned entries is first. */
  #answering: { ids: ReplicaId[]; untilMs: number } = { ids: [], untilMs: -Infinity };
  /** The size of lost entries is unknown, so this grows with each timeout. */
  #expectedBytes = 0;

  constructor(deps: PeerEntriesDeps) {
    this.#deps = deps;
  }

  take(message: PeerMessage): void {
    if (message.kind === "fetchEntries") void this.#answer(message);
    else if (message.kind === "fetchedEntries") this.#received(message);
  }

  close(): void {
    this.#isClosed = true;
    for (const end of this.#asked.values()) end(undefined);
  }

  /** Entries of `bytes` get the time to arrive over a slow link. */
  ask(to: ReplicaId, fromIndex: number, toIndex: number, bytes: number): Promise<Answer> {
    const { peers, name: log, replicaId: from, clock } = this.#deps;
    if (this.#isClosed) return Promise.resolve(undefined);
    const seconds = Math.min(bytes, limits.largeEntryBytesMax) / limits.repairBytesPerSecondMin;
    const timeoutMs = limits.repairTimeoutMs + 1_000 * Math.max(0, Math.floor(seconds));
    const request = ++this.#requests;
    return new Promise((resolve) => {
      const end = (answer: Answer): void => {
        cancel();
        this.#asked.delete(request);
        resolve(answer);
      };
      const cancel = clock.after(timeoutMs, () => end(undefined));
      this.#asked.set(request, end);
      peers.send({ kind: "fetchEntries", log, from, to, request, fromIndex, toIndex });
    });
  }

  /** Whether a replica answers. */
  async ping(to: ReplicaId): Promise<boolean> {
    return (await this.ask(to, PING_INDEX, PING_INDEX, 0)) !== undefined;
  }

  /**
   * Entries from any source that has the first of them. Empty if the leader and all others that are reachable
   * lack it. Throws `UNAVAILABLE` if that is not known.
   */
  async fromAny(fromIndex: number, toIndex: number): Promise<readonly Entry[]> {
    const ids = await this.#findAnswering();
    let hasAllAnswers = true;
    for (const [place, id] of ids.entries()) {
      const entries = await this.ask(id, fromIndex, toIndex, this.#expectedBytes);
      hasAllAnswers &&= entries !== undefined;
      if (entries?.[0]?.index !== fromIndex) continue;
      ids.unshift(...ids.splice(place, 1));
      // The entries can lack records, whose removal this replica must know before it stores them.
      await this.#deps.readBarrier();
      return entries;
    }
    if (hasAllAnswers) return [];
    this.#answering.untilMs = -Infinity;
    this.#expectedBytes = 2 * this.#expectedBytes + limits.repairBytesPerSecondMin;
    throw unanswered();
  }

  /** The result is kept for a while, or a server that is down would cost a timeout for each request. */
  async #findAnswering(): Promise<ReplicaId[]> {
    const { clock, sources, leader, readBarrier } = this.#deps;
    if (clock.monotonic() < this.#answering.untilMs) return this.#answering.ids;
    // A replica that is behind does not know the present voters.
    await readBarrier();
    const all = sources();
    const answers = await Promise.all(
      all.map(async (id) => (await this.ping(id)) || this.ping(id)),
    );
    if (answers[all.indexOf(leader())] === false) throw unanswered();
    const ids = all.filter((_, at) => answers[at]);
    this.#answering = { ids, untilMs: clock.monotonic() + limits.answeringKeptMs };
    return ids;
  }

  #received({ request, entries }: FetchedEntries): void {
    const end = this.#asked.get(request);
    if (end === undefined) return;
    try {
      checkReceived(entries, undefined);
      end(entries);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      end([]);
    }
  }

  /** Returns only committed entries, read from disk with verified checksums. */
  async #answer({ from: to, to: from, request, fromIndex, toIndex }: FetchEntries): Promise<void> {
    const { log, name, peers, commitIndex, isIncomplete } = this.#deps;
    if (fromIndex === PING_INDEX && isIncomplete()) return;
    const last = Math.min(toIndex, commitIndex());
    let entries: readonly Entry[] = [];
    if (fromIndex >= log.firstIndex && fromIndex <= last) {
      const options = { maxBytes: limits.raftMessageBytesMax, toIndex: last };
      entries = await log.readEntries(fromIndex, options).catch((error: unknown) => {
        if (error instanceof ProglogError) return [];
        throw error;
      });
    }
    if (this.#isClosed) return;
    peers.send({ kind: "fetchedEntries", log: name, from, to, request, entries });
  }
}

function unanswered(): ProglogError {
  const message = "another server has not answered a request for entries that the archive has lost";
  return new ProglogError("UNAVAILABLE", message);
}
