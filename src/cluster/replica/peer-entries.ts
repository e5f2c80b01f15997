import { ProglogError } from "#base";
import type { Clock, Entry } from "#base";
import type { FetchedEntries, FetchEntries, PeerMessage, ReplicaId } from "#cluster/raft";
import type { Consensus } from "./consensus/consensus.ts";
import { checkReceived } from "./consensus/entry-checks.ts";
import type { Peers, ReplicaLog } from "./dependencies.ts";
import * as limits from "./limits.ts";

export interface PeerEntriesDeps {
  readonly log: ReplicaLog;
  readonly name: string;
  readonly replicaId: ReplicaId;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly consensus: Pick<Consensus, "agreedIndex" | "configuration" | "isLeader">;
  readonly readBarrier: () => Promise<void>;
}

/** Undefined after a timeout. */
type Answer = readonly Entry[] | undefined;

/** No entry has this index, so replicas of all releases answer a request for it at once. */
const PING_INDEX = 0;
/** As `toIndex`, it requests one entry that the archive has lost. A replica for which it is cold answers at once. */
const PROBE = 0;

/** Requests committed entries from other replicas outside of Raft, and answers their requests. */
export class PeerEntries {
  readonly #deps: PeerEntriesDeps;
  /** By the number of the request. Each caller waits for one request to a replica at a time. */
  readonly #asked = new Map<number, (answer: Answer) => void>();
  #requests = 0;
  #isClosed = false;
  /** The voters that have answered a ping, and whether the others have been silent for long enough. */
  #answering = { ids: [] as ReplicaId[], isEnough: false, atMs: -Infinity };
  /** Since when some voter has answered no ping. */
  #silentSinceMs = Infinity;
  /** The size of lost entries is unknown, so this grows with each timeout. */
  #expectedBytes = 0;

  constructor(deps: PeerEntriesDeps) {
    this.#deps = deps;
  }

  /** Whether this is a new replica that still has to ask the others for entries that the archive has lost. */
  get isIncomplete(): boolean {
    const { log, replicaId, consensus } = this.#deps;
    const { voters, votersOutgoing } = consensus.configuration;
    const votes = [...voters, ...votersOutgoing].some((each) => each.replicaId === replicaId);
    return !votes && log.tiering.awaitsOthers;
  }

  /** Whether that can hold for another replica of this cluster. */
  get mayBeIncomplete(): boolean {
    return this.#deps.log.tiering.hasArchive;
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

  /** Whether a replica answers. An incomplete one does not. */
  async ping(to: ReplicaId): Promise<boolean> {
    return (await this.ask(to, PING_INDEX, PING_INDEX, 0)) !== undefined;
  }

  /** See `OtherReplicas.read`. */
  async fromAny(fromIndex: number, toIndex: number): Promise<readonly Entry[]> {
    const { log, consensus, readBarrier } = this.#deps;
    if (consensus.isLeader) log.tiering.doubt(fromIndex);
    const { ids, isEnough } = await this.#findAnswering();
    let hasAllAnswers = true;
    for (const id of ids) {
      let entries = await this.ask(id, fromIndex, PROBE, this.#expectedBytes);
      if (entries?.length === 0) continue;
      if (entries !== undefined && toIndex > fromIndex)
        entries = await this.ask(id, fromIndex, toIndex, this.#expectedBytes);
      if (entries?.[0]?.index === fromIndex) {
        // The entries can lack records, whose removal this replica must know before it stores them.
        await readBarrier();
        return entries;
      }
      hasAllAnswers = false;
    }
    if (hasAllAnswers && isEnough) return [];
    if (!hasAllAnswers) {
      const grownBytes = 2 * this.#expectedBytes + limits.repairBytesPerSecondMin;
      this.#expectedBytes = Math.min(grownBytes, limits.largeEntryBytesMax);
    }
    const message =
      "another server has not answered a request for entries that the archive has lost";
    throw new ProglogError("UNAVAILABLE", message);
  }

  /** The result is kept for a while, or a server that is down would cost a timeout for each request. */
  async #findAnswering(): Promise<{ ids: readonly ReplicaId[]; isEnough: boolean }> {
    const { clock, consensus, replicaId, readBarrier } = this.#deps;
    const ageMs = clock.monotonic() - this.#answering.atMs;
    if (ageMs < limits.pingKeptMs) return this.#answering;
    // A replica that is behind does not know the present voters.
    await readBarrier();
    const { voters, votersOutgoing, learners } = consensus.configuration;
    // A voter with the name of a learner has lost its disk.
    const others = [...voters, ...votersOutgoing]
      .filter((voter) => !learners.some(({ name }) => name === voter.name))
      .map((voter) => voter.replicaId);
    const all = [...new Set(others)].filter((id) => id !== replicaId);
    const answers = await Promise.all(all.map((id) => this.ping(id)));
    const ids = all.filter((_, at) => answers[at]);
    const atMs = clock.monotonic();
    const hasAll = ids.length === all.length;
    if (hasAll || ageMs > limits.silentVoterWaitMs) this.#silentSinceMs = Infinity;
    if (!hasAll) this.#silentSinceMs = Math.min(this.#silentSinceMs, atMs);
    const isEnough = hasAll || atMs - this.#silentSinceMs >= limits.silentVoterWaitMs;
    this.#answering = { ids, isEnough, atMs };
    return this.#answering;
  }

  #received({ request, entries }: FetchedEntries): void {
    const end = this.#asked.get(request);
    if (end === undefined) return;
    try {
      checkReceived(entries, undefined);
      end(entries);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      end(undefined);
    }
  }

  /** Returns only committed entries, read from disk with verified checksums. */
  async #answer({ from: to, to: from, request, fromIndex, toIndex }: FetchEntries): Promise<void> {
    const { log, name, peers, consensus } = this.#deps;
    if (fromIndex === PING_INDEX && this.isIncomplete) return;
    const isProbe = toIndex === PROBE && fromIndex !== PING_INDEX;
    if (isProbe && consensus.isLeader) log.tiering.doubt(fromIndex);
    const last = Math.min(isProbe ? fromIndex : toIndex, consensus.agreedIndex);
    const isRefused = isProbe && log.tiering.isCold(fromIndex, fromIndex);
    let entries: Answer = [];
    if (fromIndex >= log.firstIndex && fromIndex <= last && !isRefused) {
      const options = { maxBytes: limits.raftMessageBytesMax, toIndex: last };
      entries = await log.readEntries(fromIndex, options).catch((error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
        // After an empty answer to a probe, readers skip the entry.
        return isProbe && error.code === "UNAVAILABLE" ? undefined : [];
      });
    }
    if (this.#isClosed || entries === undefined) return;
    peers.send({ kind: "fetchedEntries", log: name, from, to, request, entries });
  }
}
