import { ProglogError } from "#base";
import type { Configuration } from "#base";
import type { Log } from "#storage/log";
import type { Message, Raft, RaftEnvelope, ReplicaId } from "#cluster/raft";
import type { Peers, ReplicaPorts } from "../dependencies.ts";
import * as limits from "../limits.ts";
import type { ReplicaTiming } from "../options.ts";
import { Absences } from "./absences.ts";
import { checkReceived } from "./entry-checks.ts";

/** The free disk space that a voter has reported. Without any report, `freeBytes` is `Infinity`. */
export interface VoterSpace {
  readonly name: string;
  readonly freeBytes: number;
}

export interface MailDeps extends Pick<ReplicaPorts, "peers" | "clock" | "observer"> {
  readonly name: string;
  readonly replicaId: ReplicaId;
  readonly core: () => Raft;
  readonly timing: ReplicaTiming;
  readonly log: Pick<Log, "space">;
  /** Returns the next record offset after the entry at `index`, or undefined if that would take a disk read. */
  readonly offsetAfter: (index: number) => number | undefined;
  /**
   * Called when the leader's commit index shows that this replica has lost acknowledged entries.
   */
  readonly onStateLost: () => void;
  /** Called whenever the Raft core rejects a leader's message for contradicting a locally committed entry. */
  readonly onDiverged: (index: number) => void;
}

/**
 * Sends and receives the core's messages. Validates received entries, and tracks the state that
 * other replicas report.
 */
export class Mail {
  readonly #deps: MailDeps;
  readonly #peers: Peers;
  readonly #freeBytes = new Map<ReplicaId, number>();
  readonly #heardAt = new Map<ReplicaId, number>();
  /** The monotonic time at which an `installSnapshot` message was last sent to each follower. */
  readonly #markersSentAt = new Map<ReplicaId, number>();
  readonly #startedAt: number;
  readonly #absences: Absences;

  constructor(deps: MailDeps) {
    this.#deps = deps;
    this.#peers = deps.peers;
    this.#startedAt = deps.clock.monotonic();
    this.#absences = new Absences(deps.clock, deps.timing);
  }

  send(message: Message): void {
    const { from, to } = message;
    if (message.kind === "installSnapshot") {
      this.#markersSentAt.set(to, this.#deps.clock.monotonic());
    }
    const freeBytes = this.#freeBytesHere();
    this.#peers.send({ kind: "raft", log: this.#deps.name, from, to, freeBytes, message });
  }

  /**
   * Passes a received message to the Raft core. Drops the message if its sender is inconsistent, or if the indexes or
   * offsets of its entries are not consecutive.
   */
  take(envelope: RaftEnvelope): void {
    const { from, message, freeBytes } = envelope;
    if (message.from !== from) {
      this.#reportRejected("address");
      return;
    }
    this.heard(from);
    this.#freeBytes.set(from, freeBytes);
    if (message.kind !== "appendEntries" || message.entries.length === 0) {
      this.#step(message);
      return;
    }
    try {
      const { previousIndex: index, previousTerm } = message;
      // Offsets can be checked against the local log only if its entry at `previousIndex` matches the leader's. If it
      // does not, still pass the message to the core: the leader needs the core's rejection to find where the logs
      // match.
      const isShared = this.#deps.core().termAt(index) === previousTerm;
      const nextOffset = isShared ? this.#deps.offsetAfter(index) : undefined;
      const before = nextOffset === undefined ? undefined : { index, nextOffset };
      checkReceived(message.entries, before);
      this.#step(message);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      this.#reportRejected(error.code);
    }
  }

  heard(from: ReplicaId): void {
    this.#heardAt.set(from, this.#deps.clock.monotonic());
    this.#absences.heard(from);
  }

  /**
   * The time since the last message from `replicaId`. If none has arrived, the time since the local replica started.
   */
  silentMs(replicaId: ReplicaId): number {
    const since = this.#heardAt.get(replicaId) ?? this.#startedAt;
    return this.#deps.clock.monotonic() - since;
  }

  /** How long this replica has received no message from `replicaId`, counting only its time as leader. */
  missedMs(replicaId: ReplicaId): number {
    return replicaId === this.#deps.replicaId ? 0 : this.#absences.missedMs(replicaId);
  }

  /**
   * The last index that a follower has acknowledged, as tracked by the core. The latest response
   * alone is not enough, because responses can be reordered.
   */
  matched(replicaId: ReplicaId): number | undefined {
    const index = this.#deps.core().progress.get(replicaId)?.acknowledged ?? 0;
    return index === 0 ? undefined : index;
  }

  /**
   * The voter that has reported the least free disk space to this leader. A silent voter does not count: it stores
   * no entries, and may have been shut down to enlarge its disk.
   */
  fullestVoter({ voters, votersOutgoing }: Configuration): VoterSpace {
    const silentMsMax = limits.adaptedMs(limits.freeBytesSilentMs, this.#electionMs);
    let fullest = { name: "", freeBytes: Infinity };
    for (const { name, replicaId } of [...voters, ...votersOutgoing]) {
      if (this.missedMs(replicaId) >= silentMsMax) continue;
      const freeBytes = this.#freeBytes.get(replicaId) ?? Infinity;
      if (freeBytes < fullest.freeBytes) fullest = { name, freeBytes };
    }
    return fullest;
  }

  /**
   * Passes a tick to the Raft core, and reports a snapshot as lost if the follower has not acknowledged it within four
   * election timeouts. Other responses from that follower do not prove that the snapshot arrived, because they may
   * belong to earlier appends.
   */
  tick(): void {
    const core = this.#deps.core();
    core.tick();
    const now = this.#deps.clock.monotonic();
    this.#absences.tick();
    for (const [replicaId, sentAt] of this.#markersSentAt) {
      if (now - sentAt < 4 * this.#electionMs) continue;
      this.#markersSentAt.delete(replicaId);
      core.reportSnapshot(replicaId, false);
    }
  }

  /** Discards the peers' free space reports and the snapshot timeouts. Call this when leadership changes. */
  forget(): void {
    this.#freeBytes.clear();
    this.#markersSentAt.clear();
    if (this.#deps.core().role === "leader") this.#absences.elected();
    else this.#absences.deposed();
  }

  get #electionMs(): number {
    return this.#deps.timing.tickMs * this.#deps.core().patienceTicks;
  }

  /**
   * This server's free disk space. On the leader, the admission check for appends keeps the value fresh. A follower
   * admits no appends, so the check is run here to refresh it.
   */
  #freeBytesHere(): number {
    const { log } = this.#deps;
    log.space.admission();
    return log.space.freeBytes;
  }

  #step(message: Message): void {
    const core = this.#deps.core();
    const result = core.step(message);
    if (result.kind !== "refused") return;
    if (result.reason === "diverged") this.#deps.onDiverged(core.divergedIndex);
    this.#reportRejected(result.reason);
    if (result.reason === "commitBeyondLog") this.#deps.onStateLost();
  }

  #reportRejected(reason: string): void {
    this.#deps.observer.count("raft_messages_refused_total");
    this.#deps.observer.log("debug", "replica.message-refused", { reason });
  }
}
