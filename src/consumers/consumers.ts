import { ProglogError, systemRandom, topicEpochOf, unknownTopic } from "../base/index.ts";
import type { TopicState, WorkRequest, WorkResponse } from "../base/index.ts";
import { inflateBatch } from "../compression/index.ts";
import { LANE_LIMITS } from "../dispatch/index.ts";
import { failureOf, processMeter } from "../service/index.ts";
import type { ConsumerControl, ConsumerTable, WorkCaller } from "../service/index.ts";
import { topicDeleted } from "./group-records.ts";
import { Leadership, notLeader } from "./leadership.ts";
import * as limits from "./limits.ts";
import type { ConsumersOptions, Dependencies } from "./options.ts";
import { checkWorkRequest, pollOf } from "./request.ts";
import { createsGroup } from "./round.ts";
import { cursorsOf } from "./start.ts";
import { StateLog } from "./state-log.ts";
import { Table } from "./table.ts";

interface Loaded {
  readonly leadership: Leadership;
  readonly table: Table;
}

/** One reading of the stored groups in a term, and their use. */
interface Session {
  readonly term: number;
  readonly over: AbortController;
  /** Called when the groups are read, or cannot be. */
  readonly waiters: Set<(outcome: Loaded | ProglogError) => void>;
  loaded: Loaded | undefined;
}

/** The consumers of a cluster, while this server leads it. */
export class Consumers implements ConsumerControl {
  readonly #deps: Dependencies;
  readonly #unsubscribe: () => void;
  #session: Session | undefined;
  /** Failures since the latest commit. They delay the next append, so that a full disk causes no loop. */
  #failures = 0;
  #notBeforeMs = 0;
  #lastFailure = "";
  #isClosed = false;

  constructor(options: ConsumersOptions) {
    this.#deps = {
      topics: options.topics,
      deleteBefore: options.deleteBefore,
      onLeaderChange: options.onLeaderChange,
      isKafkaGroup: options.isKafkaGroup,
      clock: options.clock,
      observer: options.observer,
      random: options.random ?? systemRandom,
      schedule: options.schedule ?? ((task) => void setImmediate(task)),
      inflate: options.inflate ?? inflateBatch,
      meter: options.meter ?? processMeter(),
      laneLimits: options.laneLimits ?? LANE_LIMITS,
    };
    this.#unsubscribe = options.onLeaderChange(() => this.#follow());
    this.#follow();
  }

  get table(): ConsumerTable | undefined {
    return this.#current?.table;
  }

  async loaded(signal?: AbortSignal): Promise<ConsumerTable> {
    return (this.#current ?? (await this.#awaitLoad(signal))).table;
  }

  async work(request: WorkRequest, caller: WorkCaller): Promise<WorkResponse> {
    checkWorkRequest(request);
    const { leadership, table } = this.#current ?? (await this.#awaitLoad(caller.signal));
    const topic = this.#topicOf(request);
    const submit = (cursors: readonly number[] | undefined): Promise<WorkResponse> =>
      new Promise((resolve, reject) => {
        leadership.submit({
          request,
          caller,
          poll: pollOf(request),
          topicId: topic.id,
          cursors,
          arrivedAtMs: this.#deps.clock.monotonic(),
          applied: 0,
          refused: [],
          resolve,
          reject,
        });
      });
    const exists = leadership.groups.find(request.group, request.topic) !== undefined;
    if (exists || !createsGroup(request)) return submit(undefined);
    const release = table.reserve(request);
    try {
      const { topics, isKafkaGroup } = this.#deps;
      // First, so that "end" is the end at the arrival of the call.
      const cursors = await cursorsOf(
        topics,
        topic,
        request.settings.from ?? "start",
        caller.signal,
      );
      if (!table.isStored(request.group) && (await isKafkaGroup(request.group))) {
        throw takenByKafka(request.group);
      }
      return await submit(cursors);
    } finally {
      release();
    }
  }

  /**
   * Writes the state to the end of the log, so that it needs no old segment. Resolves with whether that
   * succeeded; with true also if there is no state.
   */
  async rewrite(): Promise<boolean> {
    try {
      return await (this.#current ?? (await this.#awaitLoad(undefined))).leadership.rewrite();
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return false;
    }
  }

  /** Rejects the calls that wait. Their workers continue with the next leader. */
  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#end(notLeader());
  }

  get #current(): Loaded | undefined {
    return this.#deps.topics.isLeading ? this.#session?.loaded : undefined;
  }

  #topicOf({ topic: name, topicEpoch }: WorkRequest): TopicState {
    const { topics } = this.#deps;
    const topic = topics.named(name);
    if (topic === undefined) {
      throw topicEpoch === undefined ? unknownTopic(name, topics.listed.names) : topicDeleted(name);
    }
    const epoch = topicEpochOf(topic.id);
    if (epoch !== undefined && epoch !== (topicEpoch ?? epoch)) throw topicDeleted(name);
    return topic;
  }

  #awaitLoad(signal: AbortSignal | undefined): Promise<Loaded> {
    this.#follow();
    const session = this.#session;
    return new Promise((resolve, reject) => {
      if (session === undefined) throw notLeader();
      const waiter = (outcome: Loaded | ProglogError): void => {
        session.waiters.delete(waiter);
        signal?.removeEventListener("abort", onAbort);
        if (outcome instanceof ProglogError) reject(outcome);
        else resolve(outcome);
      };
      const onAbort = (): void => waiter(ProglogError.from(signal?.reason, "CANCELLED"));
      session.waiters.add(waiter);
      signal?.addEventListener("abort", onAbort);
      if (session.loaded !== undefined) waiter(session.loaded);
      else if (signal?.aborted === true) onAbort();
    });
  }

  /** Begins or ends a session when the leader has changed. `pauseMs` delays the reading. */
  #follow(pauseMs = 0): void {
    if (this.#session !== undefined && !this.#leadsIn(this.#session.term)) this.#end(notLeader());
    const { topics } = this.#deps;
    if (this.#session !== undefined || this.#isClosed || !topics.isLeading) return;
    const { term } = topics.servers();
    const session: Session = {
      term,
      over: new AbortController(),
      waiters: new Set(),
      loaded: undefined,
    };
    this.#session = session;
    this.#load(session, pauseMs).catch((caught: unknown) => this.#fail(session, failureOf(caught)));
  }

  #leadsIn(term: number): boolean {
    const { topics } = this.#deps;
    return topics.isLeading && topics.servers().term === term;
  }

  async #load(session: Session, pauseMs: number): Promise<void> {
    const deps = this.#deps;
    const { signal } = session.over;
    if (pauseMs > 0) {
      await new Promise<void>((resolve) => {
        signal.addEventListener("abort", deps.clock.after(pauseMs, resolve));
      });
    }
    const log = new StateLog(deps);
    const core = await log.load(signal);
    if (this.#session !== session) return;
    const leadership = new Leadership({
      deps,
      core,
      log,
      notBeforeMs: this.#notBeforeMs,
      isCurrent: () => this.#leadsIn(session.term),
      onCommit: () => {
        this.#failures = 0;
        this.#lastFailure = "";
      },
      onFailure: (error) => this.#fail(session, error),
    });
    const loaded = { leadership, table: new Table(leadership) };
    session.loaded = loaded;
    for (const waiter of session.waiters) waiter(loaded);
  }

  /** The memory has changes that may not be committed, so the groups are read again. */
  #fail(session: Session, error: ProglogError): void {
    if (this.#session !== session) return;
    const { clock, observer } = this.#deps;
    const { code, message: reason } = error;
    if (reason !== this.#lastFailure && this.#leadsIn(session.term)) {
      observer.log("warn", "consumer.state-reloaded", { code, reason });
    }
    this.#lastFailure = reason;
    const pauseMs = Math.min(
      limits.reloadPauseMsMin * 2 ** this.#failures,
      limits.reloadPauseMsMax,
    );
    this.#failures += 1;
    this.#notBeforeMs = clock.monotonic() + pauseMs;
    this.#end(forWorkers(error));
    // Operators can see the groups also while nothing can be appended.
    this.#follow(session.loaded === undefined ? pauseMs : 0);
  }

  #end(error: ProglogError): void {
    const session = this.#session;
    if (session === undefined) return;
    this.#session = undefined;
    session.over.abort();
    session.loaded?.leadership.close(error);
    for (const waiter of session.waiters) waiter(error);
  }
}

/** Some errors of an entry would blame the call, or the group's topic, and so stop its worker. */
function forWorkers(error: ProglogError): ProglogError {
  const isRace = ["OFFSET_MISMATCH", "OFFSET_OUT_OF_RANGE", "UNKNOWN_LOG"].includes(error.code);
  if (!isRace) return error;
  // The workers of all groups get it, so it must not name the topic of one of them.
  const text = "the server reads the state of consumers again: repeat the call";
  return new ProglogError("UNAVAILABLE", text, { cause: error });
}

function takenByKafka(group: string): ProglogError {
  return new ProglogError(
    "GROUP_IN_USE",
    `"${group}" is a group of Kafka's clients, and consumers cannot share it: choose another name, or delete it with proglog group delete`,
    { details: { group } },
  );
}
