import { assert, below, randomId, withFields } from "#base";
import type { EntryType } from "#base";
import type { Entry, NewEntry, ReplicaId } from "./entry.ts";
import type { RaftEvent, RejectionReason } from "./event.ts";
import { RaftLog } from "./log/raft-log.ts";
import type { HardState, InitialState, Storage } from "./log/storage.ts";
import { SortedConfiguration } from "./members/membership.ts";
import type { Message, StorageResponse } from "./message.ts";
import type { Settings, NextPosition } from "./options.ts";
import type { ReadState, SoftState } from "./ready.ts";
import type { StepResult } from "./result.ts";
import type { RoleState } from "./role.ts";

const NOTHING = new Uint8Array(0);

/** State of a replica that may have lost acknowledged data (see `damage.ts`). */
export interface Damage {
  /** A random id chosen at startup, so that the replica can ignore messages about damage from before a restart. */
  readonly id: number;
  /** True once the driver has restored the entries that were missing from the log. */
  repaired: boolean;
  /**
   * True once the leader has confirmed that the repair entry is committed, and the local log matches up to that entry.
   * This replica then again has every committed entry that it acknowledged before the damage.
   */
  cured: boolean;
}

/** State shared by all roles: term, vote, log, configuration, and outgoing messages. */
export class Core {
  readonly settings: Settings;
  readonly id: ReplicaId;
  readonly log: RaftLog;
  term: number;
  vote: ReplicaId;
  /** The leader of `term`; 0 if unknown. */
  leader: ReplicaId = 0;
  role: RoleState = { name: "follower" };
  membership: SortedConfiguration;
  configurationIndex: number;
  damage: Damage | undefined;
  /** The index of a committed entry that a leader's log contradicts (`accept.ts`); 0 if there is none. */
  divergedIndex = 0;
  /**
   * Ticks since the last message from the leader, the start of the campaign, or the last quorum
   * check. Negative after a slow write of the vote (`timing.ts`).
   */
  electionElapsedTicks = 0;
  randomizedTimeoutTicks = 0;
  /**
   * The estimated vote latency (on a candidate) or commit latency (on a leader), which determines the adaptive election
   * timeout (`timing.ts`). Reset to 0 when a message from the leader arrives.
   */
  responseTicks = 0;
  /** The term and the vote that storage has acknowledged. */
  stored: Pick<HardState, "term" | "vote">;
  /** Ticks since the oldest unacknowledged storage task began; 0 if there is none. */
  storageElapsedTicks = 0;
  /** The duration in ticks of the latest storage task that lasted beyond a tick. */
  lastStorageTicks = 0;
  /** Messages that are sent immediately, without waiting for storage. */
  messages: Message[] = [];
  /** Messages that are held back until the entries, term and vote that they depend on are durable. */
  messagesAfterAppend: StorageResponse[] = [];
  readStates: ReadState[] = [];
  #lastReadId: number;

  constructor(settings: Settings, storage: Storage, applied: number | undefined) {
    this.settings = settings;
    this.id = settings.id;
    this.log = new RaftLog(storage, settings.committedBytesMax);
    const initial = storage.initialState();
    const { hardState } = initial;
    this.term = hardState.term;
    this.vote = hardState.vote;
    this.stored = hardState;
    this.membership = new SortedConfiguration(initial.configuration);
    this.configurationIndex = initial.configurationIndex;
    if (settings.damaged) {
      this.damage = { id: randomId(settings.random), repaired: false, cured: false };
    }
    this.log.commitTo(this.#knownCommit(initial));
    if (applied !== undefined) this.log.appliedTo(Math.max(applied, this.log.applied), 0);
    // Start read ids at a random number, so that a delayed response from before a restart cannot match a new read.
    this.#lastReadId = settings.random.u32() * 2 ** 20;
    this.resetElectionTimer();
  }

  /**
   * The commit index at startup. It is at least the index of the applied configuration entry, because only committed
   * entries are applied. A damaged log may have lost committed entries, so the result is then capped at its last index.
   */
  #knownCommit({ hardState, configurationIndex }: InitialState): number {
    const known = Math.max(hardState.commit, configurationIndex);
    if (this.damage !== undefined) return Math.min(known, this.log.lastIndex);
    assert(known <= this.log.lastIndex, "an undamaged log holds all committed entries");
    return known;
  }

  get softState(): SoftState {
    return { leader: this.leader, role: this.role.name };
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }

  get damageId(): number {
    return this.damage?.id ?? 0;
  }

  /**
   * Whether this replica may campaign: a voter in the applied configuration, undamaged, with
   * responsive storage and no snapshot in progress.
   */
  get promotable(): boolean {
    return (
      this.membership.isVoter(this.id) &&
      this.log.unstable.snapshot === undefined &&
      this.damage === undefined &&
      this.divergedIndex === 0 &&
      !this.storageStalled
    );
  }

  get storageStalled(): boolean {
    const { storageTimeoutTicks } = this.settings;
    return storageTimeoutTicks > 0 && this.storageElapsedTicks >= storageTimeoutTicks;
  }

  /**
   * Whether an entry of the current term is committed. Until then, a new leader's commit index may be behind the
   * previous leader's, so it must not serve reads or validate client appends.
   */
  get committedInTerm(): boolean {
    return this.log.term(this.log.committed) === this.term;
  }

  resetElectionTimer(): void {
    const { electionTimeoutTicks, random } = this.settings;
    this.electionElapsedTicks = 0;
    this.randomizedTimeoutTicks = electionTimeoutTicks + below(random, electionTimeoutTicks);
  }

  nextReadId(): number {
    this.#lastReadId += 1;
    return this.#lastReadId;
  }

  /** Sends without waiting for storage. */
  send(message: Message): void {
    assert(message.to !== this.id, "messages to this replica wait for storage");
    this.messages.push(message);
  }

  /** Sends when the current state is durable (thesis 3.8). `message.to` may be this replica. */
  sendAfterAppend(message: Message): void {
    this.messagesAfterAppend.push(message);
  }

  /** Tells the leader `to` that this replica's log matches up to `index`, once the entries are durable. */
  acknowledgeAppend(to: ReplicaId, index: number): void {
    this.sendAfterAppend({
      kind: "appendEntriesResponse",
      from: this.id,
      to,
      term: this.term,
      index,
      rejected: false,
      hintIndex: 0,
      hintTerm: 0,
      damageId: this.damageId,
    });
  }

  /**
   * Appends to the leader's log in its own term and returns the index of the first entry. The
   * leader's copy counts for the quorum only when it is durable.
   */
  appendOwn(proposals: readonly NewEntry[]): number {
    const { term } = this;
    const first = this.log.lastIndex + 1;
    const entries = proposals.map((proposal, at): Entry => {
      const { type, baseOffset, appendedAt, recordCount, payload } = proposal;
      return { index: first + at, term, type, baseOffset, appendedAt, recordCount, payload };
    });
    this.log.append(entries);
    this.acknowledgeAppend(this.id, this.log.lastIndex);
    return first;
  }

  /** Builds an entry that contains no client records, such as a no-op entry. */
  withoutRecords(type: EntryType, payload: Uint8Array = NOTHING): NewEntry {
    return withFields(this.nextPosition, { type, recordCount: 0, payload });
  }

  /** Offset and timestamp of the leader's next entry. */
  get nextPosition(): NextPosition {
    return this.settings.nextPosition(this.log.unstable.last);
  }

  emit(event: RaftEvent): void {
    this.settings.observe(event);
  }

  reject(what: string, from: ReplicaId, reason: RejectionReason): StepResult {
    this.emit({ kind: "refused", what, from, reason });
    return { kind: "refused", reason };
  }
}

export const ACCEPTED: StepResult = { kind: "accepted" };
