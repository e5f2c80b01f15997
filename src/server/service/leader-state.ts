/**
 * Manages state that the leader keeps in memory and persists as records in an internal topic. Kafka groups and proglog
 * consumer groups are stored this way. Each new leader loads the state from that topic. The leader also reloads it
 * after a failure, because the in-memory state may then contain changes that were never committed.
 */
import { detach, onAbort, ProglogError, sleep } from "#base";
import type { Clock } from "#base";
import * as limits from "./limits.ts";
import type { Topics } from "./topics.ts";

/**
 * A session begins when the leader starts to load the state, and ends on a failure or when leadership is lost. One Raft
 * term can have several sessions.
 */
export interface LeaderSession<State> {
  readonly term: number;
  /** Aborted at the end of the session. */
  readonly signal: AbortSignal;
  /** Undefined while the state is loading. */
  readonly state: State | undefined;
  /** Whether this server still leads in `term`. */
  isLeading(): boolean;
  /** Completes the load, and passes the state to the waiting callers. */
  provide(state: State): void;
  /**
   * Ends this session because of an error, and starts a new session. Does nothing if this session has already ended.
   */
  fail(caught: unknown): void;
}

/**
 * What `LeaderState` does after a session has failed. Without `pauseMs` or `delayMs`, it reloads the state immediately.
 */
export interface Recovery {
  /** The error with which waiting callers are rejected. */
  readonly error: ProglogError;
  /** How long to wait before starting the next session. Calls to `loaded` are rejected during this time. */
  readonly pauseMs?: number;
  /** How long the next session waits before it loads the state. Calls to `loaded` wait during this time. */
  readonly delayMs?: number;
}

export interface LeaderStateOptions<State> {
  readonly topics: Pick<Topics, "isLeading" | "term">;
  /** Calls back when the leader may have changed. Returns a function that unsubscribes. */
  readonly onLeaderChange: (listener: () => void) => () => void;
  readonly clock: Clock;
  readonly notLeader: () => ProglogError;
  /**
   * Reads the state and passes it to `session.provide`, unless the session has ended in the meantime. If the promise
   * rejects, the session fails.
   */
  readonly load: (session: LeaderSession<State>) => Promise<void>;
  /** Called when a session fails, before `onEnd`. The result determines when the state is reloaded. */
  readonly onFailure: (caught: unknown, session: LeaderSession<State>) => Recovery;
  readonly onEnd: (error: ProglogError, session: LeaderSession<State>) => void;
}

interface Session<State> extends LeaderSession<State> {
  readonly over: AbortController;
  readonly waiters: ((outcome: State | ProglogError) => void)[];
  state: State | undefined;
}

export class LeaderState<State> {
  readonly #options: LeaderStateOptions<State>;
  readonly #unsubscribe: () => void;
  #session: Session<State> | undefined;
  #cancelPause: (() => void) | undefined;
  #isClosed = false;

  /**
   * The caller must call `follow` after construction. If this server is already the leader, no leader change will occur
   * to start loading the state.
   */
  constructor(options: LeaderStateOptions<State>) {
    this.#options = options;
    this.#unsubscribe = options.onLeaderChange(() => this.follow());
  }

  /** The loaded state. Undefined if this server is not the leader, or is still loading. */
  get current(): State | undefined {
    return this.#session?.state;
  }

  /** Resolves with the state once it is loaded. Rejects if this server is not the leader, or if loading fails. */
  loaded(signal?: AbortSignal): Promise<State> {
    this.follow();
    const session = this.#session;
    if (session === undefined) return Promise.reject(this.#options.notLeader());
    if (session.state !== undefined) return Promise.resolve(session.state);
    return new Promise((resolve, reject) => {
      const release = onAbort(signal, reject);
      session.waiters.push((outcome) => {
        release();
        if (outcome instanceof ProglogError) reject(outcome);
        else resolve(outcome);
      });
    });
  }

  /** Fails the session that loaded `state`, which triggers a reload. Does nothing if that session has already ended. */
  fail(state: State, caught: unknown): void {
    if (this.current === state) this.#session?.fail(caught);
  }

  /** Begins or ends a session if the leader has changed. */
  follow(delayMs = 0): void {
    const { topics, notLeader } = this.#options;
    if (this.#session?.isLeading() === false) this.#end(notLeader());
    const mayBegin = topics.isLeading && !this.#isClosed && this.#cancelPause === undefined;
    if (this.#session === undefined && mayBegin) detach(this.#begin(delayMs));
  }

  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#cancelPause?.();
    this.#end(this.#options.notLeader());
  }

  async #begin(delayMs: number): Promise<void> {
    const { topics, clock, load } = this.#options;
    const { term } = topics;
    const over = new AbortController();
    const session: Session<State> = {
      term,
      over,
      signal: over.signal,
      state: undefined,
      waiters: [],
      isLeading: () => topics.isLeading && topics.term === term,
      provide: (state) => {
        session.state = state;
        for (const waiter of session.waiters.splice(0)) waiter(state);
      },
      fail: (caught) => this.#fail(session, caught),
    };
    this.#session = session;
    try {
      if (delayMs > 0) await sleep(clock, delayMs, session.signal);
      session.signal.throwIfAborted();
      await load(session);
    } catch (caught) {
      session.fail(caught);
    }
  }

  #fail(session: Session<State>, caught: unknown): void {
    if (this.#session !== session) return;
    const { error, pauseMs, delayMs } = this.#options.onFailure(caught, session);
    this.#end(error);
    if (pauseMs === undefined) {
      this.follow(delayMs);
      return;
    }
    this.#cancelPause = this.#options.clock.after(pauseMs, () => {
      this.#cancelPause = undefined;
      this.follow(delayMs);
    });
  }

  #end(error: ProglogError): void {
    const session = this.#session;
    if (session === undefined) return;
    this.#session = undefined;
    session.over.abort();
    this.#options.onEnd(error, session);
    for (const waiter of session.waiters) waiter(error);
  }
}

/**
 * Decides when to rewrite the whole state, based on the changes that the next leader would have to replay. Both their
 * total size and their number matter. Infrequent changes lie far apart in the log, among the records of other topics,
 * so replaying them takes one disk read each.
 */
export class StateGrowth {
  readonly #clock: Clock;
  readonly #slackBytes: number;
  #bytes = 0;
  #changes = 0;
  #sinceMs: number;

  /** `isRewriteDue` allows the change records to total `slackBytes` more than the size of the state itself. */
  constructor(clock: Clock, slackBytes: number) {
    this.#clock = clock;
    this.#slackBytes = slackBytes;
    this.#sinceMs = clock.monotonic();
  }

  /** Counts one change record, which the leader has either replayed from the log or just appended. */
  add(bytes: number): void {
    this.#bytes += bytes;
    this.#changes += 1;
  }

  /** Whether to write a full snapshot of the state now, so that the earlier change records can be deleted. */
  isRewriteDue(stateBytes: number): boolean {
    if (this.#bytes > this.#slackBytes + stateBytes) return true;
    return (
      this.#changes > limits.stateChangesMin + stateBytes / limits.stateBytesPerChange &&
      this.#clock.monotonic() - this.#sinceMs >= limits.stateRewritePauseMs
    );
  }

  reset(): void {
    this.#bytes = this.#changes = 0;
    this.#sinceMs = this.#clock.monotonic();
  }
}
