import { GROUPS_TOPIC, ProglogError, TableUsage } from "../base/index.ts";
import type { Clock, Observer } from "../base/index.ts";
import { CONSUMER, GROUP_ERROR, Groups, refusalOf, topicsOf } from "../groups/index.ts";
import type {
  GroupDescription,
  GroupReply,
  GroupRequest,
  GroupsAction,
  GroupTable,
  JoinReply,
  ListedGroup,
} from "../groups/index.ts";
import type {
  CallAccess,
  ClusterControl,
  GroupClaims,
  Topics,
  Transactions,
} from "../service/index.ts";
import { notCoordinating } from "./admin-errors.ts";
import { ConsumerNames } from "./consumer-names.ts";
import type { Consumers, GroupOffsets } from "./consumer-names.ts";
import { GroupLog } from "./group-log.ts";
import * as limits from "./limits.ts";
import { TransactionCoordinator } from "./transaction-coordinator.ts";

export interface CoordinatorOptions {
  readonly topics: Topics;
  readonly transactions: Transactions;
  /** Their groups share one set of names with those of Kafka's clients. */
  readonly consumers: Consumers;
  /** Calls back when another server may lead. Returns a function that unsubscribes. */
  readonly onLeaderChange: (listener: () => void) => () => void;
  readonly control: ClusterControl;
  /** The wait for further members before the first rebalance of a group. */
  readonly initialDelayMs: number;
  readonly clock: Clock;
  readonly observer: Observer;
}

/** The sender of a request about a group. */
export interface GroupClient {
  /** Empty if clients have no identities. */
  readonly subject: string;
  /** Undefined if every client has all permissions. */
  readonly access: CallAccess | undefined;
}

const REMEDY = "Delete consumer groups that are not used any more, with proglog group delete.";

/** A request without its number. */
type Unnumbered<Request> = Request extends unknown ? Omit<Request, "request"> : never;
type ReplyTo<Kind> = Extract<GroupReply, { readonly kind: Kind }>;

/**
 * Coordinates the consumer groups while this server leads the cluster: connects `Groups`, which
 * decides, with the topic that stores the groups, and with the clock. The groups of consumers appear
 * among them, without members, and cannot be changed here.
 */
export class Coordinator {
  readonly transactions: TransactionCoordinator;
  readonly #options: CoordinatorOptions;
  readonly #groups: Groups;
  readonly #consumers: ConsumerNames;
  readonly #unsubscribe: () => void;
  readonly #replies = new Map<number, (reply: GroupReply) => void>();
  /** Commands of operators that wait for the stored groups. */
  readonly #loading: ((table: GroupTable | undefined) => void)[] = [];
  readonly #offsetsUsage: TableUsage;
  readonly #membersUsage: TableUsage;
  /** The same object for the same ids, because permissions are remembered by it. */
  readonly #names = new WeakMap<readonly number[], Iterable<string>>();
  /** The sizes of the table and of the members when their usage was last reported. */
  #reportedBytes = 0;
  #lastRequest = 0;
  #onElected: (() => void) | undefined;
  /** The last term in which this server has led. */
  #lastTerm = 0;
  /** The leadership that `#groups` knows; undefined if another server leads. */
  #term: { readonly number: number; readonly over: AbortController; isFull: boolean } | undefined;
  #log: GroupLog | undefined;
  #cancelTimer: (() => void) | undefined;
  #isClosed = false;
  /** The groups are read again after a pause. */
  #isPausing = false;

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    this.#groups = new Groups({ initialDelayMs: options.initialDelayMs });
    this.#consumers = new ConsumerNames(options);
    this.#offsetsUsage = new TableUsage(options.observer, "group_offsets", REMEDY);
    this.#membersUsage = new TableUsage(options.observer, "group_members", REMEDY);
    this.transactions = new TransactionCoordinator(options.transactions, {
      term: () => {
        const { topics } = options;
        const isReported = topics.isLeading && topics.servers().term === this.#lastTerm;
        return isReported ? this.#lastTerm : undefined;
      },
      createTopic: () => this.#withLog((log) => log.createTopic()),
      letAppend: (append) => this.#letAppend(append),
    });
    this.#unsubscribe = options.onLeaderChange(() => this.#follow());
    this.#follow();
  }

  /** The committed offsets; undefined while this server does not coordinate. */
  get table(): GroupTable | undefined {
    return this.#log?.table;
  }

  /** Calls back whenever this server has become the leader. There is one listener. */
  onElected(listener: () => void): void {
    this.#onElected = listener;
  }

  /** Resolves with `table` when the stored groups are read, or when this server cannot read them. */
  loaded(): Promise<GroupTable | undefined> {
    this.#follow();
    const isLoading = this.#term !== undefined && this.#log === undefined;
    if (!isLoading) return Promise.resolve(this.table);
    return new Promise((resolve) => this.#loading.push(resolve));
  }

  /**
   * Passes a request to the group, if the client may use the group. Resolves with its answer, which can
   * wait for other members.
   */
  async handle<Kind extends GroupRequest["kind"]>(
    groupId: string,
    unnumbered: Unnumbered<Extract<GroupRequest, { readonly kind: Kind }>>,
    { subject, access }: GroupClient,
  ): Promise<ReplyTo<Kind>> {
    const request = { ...unnumbered, request: ++this.#lastRequest } as unknown as GroupRequest;
    if (this.#isUndecided(groupId)) await this.#consumers.load();
    if (access === undefined) return this.#pass(groupId, request, subject);
    const isConsumer =
      request.kind === "join" && request.protocolType === CONSUMER && access.allowsSomething;
    const own = isConsumer
      ? { topics: [topicsOf(request.protocols)], owner: "", isTaken: false }
      : undefined;
    await access.prepareFor({
      topics: [...(own?.topics ?? []), ...(this.#claimsOf(groupId)?.topics ?? [])],
    });
    // No other request may change the group between this check and the request.
    const isDenied = (): boolean =>
      access.groupRefusal(groupId, this.#claimsOf(groupId), own) !== undefined;
    const reply = isDenied() ? undefined : await this.#pass<Kind>(groupId, request, subject);
    // This answer has the subscriptions of members that have joined meanwhile.
    const isRevoked =
      reply?.kind === "join" && (reply as JoinReply).members.length > 0 && isDenied();
    return reply === undefined || isRevoked
      ? (refusalOf(request, GROUP_ERROR.groupDenied) as ReplyTo<Kind>)
      : reply;
  }

  #pass<Kind>(groupId: string, request: GroupRequest, subject: string): Promise<ReplyTo<Kind>> {
    this.#follow();
    const isOther = this.table !== undefined && !this.has(groupId);
    const errorCode = isOther ? this.#consumers.refusal(groupId, subject) : undefined;
    if (errorCode !== undefined) {
      return Promise.resolve(refusalOf(request, errorCode) as ReplyTo<Kind>);
    }
    return new Promise((resolve) => {
      this.#replies.set(request.request, resolve as (reply: GroupReply) => void);
      const canGrow = request.kind === "commit" || request.kind === "join";
      if (canGrow && this.#groups.isShortOfRoom(groupId, subject)) this.updateUsage();
      this.#carryOut(this.#groups.handle(groupId, request, this.#nowMs, subject));
    });
  }

  /** Whether Kafka's clients have the name. Only valid while there is a `table`. */
  has(groupId: string): boolean {
    this.#forgetUnused();
    return this.#groups.has(groupId);
  }

  /** Whether the answer about a name, or about all, must wait for the stored groups of consumers. */
  #isUndecided(groupId?: string): boolean {
    if (this.#consumers.isLoaded || this.table === undefined) return false;
    return groupId === undefined || !this.has(groupId);
  }

  /** Waits until `list` has the groups of consumers too, for a limited time. */
  async prepareList(): Promise<void> {
    if (this.#isUndecided()) await this.#consumers.load();
  }

  /** Whether this server can answer about a group now; by default, about all. */
  knows(groupId?: string): boolean {
    return this.table !== undefined && !this.#isUndecided(groupId);
  }

  /** Undefined unless this server `knows` the group. They stay readable if another server leads. */
  offsetsOf(groupId: string): GroupOffsets | undefined {
    const { table } = this;
    if (table === undefined || this.#isUndecided(groupId)) return undefined;
    if (!this.has(groupId)) return this.#consumers.offsetsOf(groupId);
    return { at: (place) => table.offset(groupId, place), all: () => table.offsets(groupId) };
  }

  /** Why a client may not read about a group; undefined if it may. Logs a denial. */
  async refusalToRead(
    groupId: string,
    access: CallAccess | undefined,
  ): Promise<ProglogError | undefined> {
    if (this.#isUndecided(groupId)) await this.#consumers.load();
    await access?.prepareFor({ topics: this.#claimsOf(groupId)?.topics ?? [] });
    return access?.groupRefusal(groupId, this.#claimsOf(groupId));
  }

  /** Whether a request with this permission may use the group. Logs nothing. */
  async allows(groupId: string, access: CallAccess | undefined): Promise<boolean> {
    if (access === undefined) return true;
    await access.prepareFor({ topics: this.#claimsOf(groupId)?.topics ?? [] });
    const claims = this.#claimsOf(groupId);
    // The client would become the owner of a group that is not taken.
    const isFree = claims?.isTaken === false;
    return access.allowsToSee(isFree ? { ...claims, owner: access.caller.subject } : claims);
  }

  /** Whether a list for this client has the group. */
  isListedFor(groupId: string, access: CallAccess | undefined): boolean {
    return (
      access === undefined || access.allowsAllGroups || access.allowsToSee(this.#claimsOf(groupId))
    );
  }

  /** What decides about the permission for a group; undefined if there is no such group here. */
  #claimsOf(groupId: string): GroupClaims | undefined {
    this.#forgetUnused();
    const use = this.#groups.useOf(groupId);
    if (use === undefined) return this.#consumers.claimsOf(groupId);
    const { owner, isTaken, subscribed, topicIds } = use;
    return { owner, isTaken, topics: [subscribed, ...topicIds.map((ids) => this.#namesOf(ids))] };
  }

  #namesOf(topicIds: readonly number[]): Iterable<string> {
    const { topics } = this.#options;
    const names = this.#names.get(topicIds) ?? {
      *[Symbol.iterator]() {
        for (const id of topicIds) {
          const name = topics.withId(id)?.name;
          if (name !== undefined) yield name;
        }
      },
    };
    this.#names.set(topicIds, names);
    return names;
  }

  /**
   * Writes the whole table to the end of the log, so that the groups need no old segment. Resolves
   * with whether it succeeded.
   */
  async rewrite(): Promise<boolean> {
    const log = this.#log;
    try {
      return (await log?.writeTable()) ?? false;
    } catch (error) {
      if (this.#log === log) this.#beginAgain(error);
      return false;
    }
  }

  /** Updates the metrics of the table, in which deleted topics may have made room. */
  updateUsage(): void {
    this.#log?.forgetDeletedTopics();
    this.#reportUsage();
  }

  describe(groupId: string): GroupDescription | undefined {
    this.#forgetUnused();
    return this.#groups.describe(groupId) ?? this.#consumers.describe(groupId);
  }

  *list(): Generator<ListedGroup, void> {
    this.#forgetUnused();
    yield* this.#groups.list();
    for (const group of this.#consumers.list()) if (!this.#groups.has(group.groupId)) yield group;
  }

  /** The names that Kafka's clients have. */
  *names(): Generator<string, void> {
    this.#forgetUnused();
    for (const { groupId } of this.#groups.list()) yield groupId;
  }

  /** Entries do this too, but a quiet server has none. */
  #forgetUnused(): void {
    this.table?.forgetUnused(this.#options.clock.now());
  }

  /** Answers all requests that wait. Members then go on with the next coordinator. */
  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#depose();
  }

  get #nowMs(): number {
    return this.#options.clock.monotonic();
  }

  /** Begins or ends the coordination when the leader has changed. */
  #follow(): void {
    const { topics } = this.#options;
    const { isLeading } = topics;
    const { term } = topics.servers();
    if (this.#term !== undefined && (!isLeading || this.#term.number !== term)) this.#depose();
    const mayBegin = !this.#isClosed && !this.#isPausing;
    if (this.#term === undefined && isLeading && mayBegin) void this.#begin(term);
  }

  async #begin(number: number): Promise<void> {
    const over = new AbortController();
    const term = { number, over, isFull: false };
    this.#term = term;
    this.#groups.load();
    if (number !== this.#lastTerm) this.#onElected?.();
    this.#lastTerm = number;
    const { topics, control, observer } = this.#options;
    try {
      const deleteBefore = (offset: number): Promise<unknown> => {
        const request = { log: GROUPS_TOPIC, offset };
        return control.ask("DeleteBefore", request);
      };
      const opened = await GroupLog.open({ topics, deleteBefore, observer }, over.signal);
      if (this.#term !== term) return;
      this.#log = opened;
      this.#groups.elected(opened.table, this.#nowMs);
      this.#setTimer();
      this.#reportUsage();
      this.#endLoading();
    } catch (error) {
      if (this.#term === term) this.#beginAgain(error);
    }
  }

  #depose(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#term?.over.abort();
    this.#term = undefined;
    this.#log = undefined;
    this.#carryOut(this.#groups.deposed(this.#nowMs));
    this.#reportUsage();
    this.#endLoading();
  }

  #endLoading(): void {
    for (const resolve of this.#loading.splice(0)) resolve(this.table);
  }

  /** The state is read again, because the outcome of an entry is unknown. */
  #beginAgain(caught: unknown): void {
    const { code, message } = ProglogError.from(caught);
    this.#options.observer.log("warn", "kafka.groups-reloaded", { code, reason: message });
    this.#depose();
    this.#isPausing = true;
    this.#cancelTimer = this.#options.clock.after(limits.groupReloadPauseMs, () => {
      this.#isPausing = false;
      this.#follow();
    });
  }

  #carryOut(actions: readonly GroupsAction[]): void {
    for (const action of actions) {
      if (action.kind === "reply") {
        this.#replies.get(action.request)?.(action.body);
        this.#replies.delete(action.request);
      } else {
        void this.#append(action.token, action.payload);
      }
    }
    const bytes = (this.table?.bytes ?? 0) + this.#groups.heldBytes;
    if (Math.abs(bytes - this.#reportedBytes) >= limits.groupUsageStepBytes) this.#reportUsage();
    this.#setTimer();
  }

  async #append(token: number, payload: Uint8Array): Promise<void> {
    const log = this.#log;
    if (log === undefined) return;
    try {
      const isCommitted = await log.append(payload).then(
        () => true,
        (error: unknown) => {
          // Another server may coordinate if the offset was not the next one.
          const { code, notAppended } = ProglogError.from(error);
          if (notAppended && code !== "OFFSET_MISMATCH") return false;
          throw error;
        },
      );
      if (this.#log !== log) return;
      this.#carryOut(this.#groups.appended(token, isCommitted, this.#nowMs));
      if (log.isTableDue) await log.writeTable();
    } catch (error) {
      if (this.#log === log) this.#beginAgain(error);
    }
  }

  /** The outcome of `append` counts even if the groups cannot be read afterwards. */
  async #letAppend<Result>(append: () => Promise<Result>): Promise<Result> {
    let outcome: Promise<Result> | undefined;
    const settle = async (): Promise<void> => {
      outcome = append();
      await outcome.catch(() => undefined);
    };
    await this.#withLog((log) => log.letAppend(settle)).catch(() => undefined);
    if (outcome === undefined) throw notCoordinating();
    this.#carryOut([]);
    if (this.#log?.isTableDue === true) void this.rewrite();
    return outcome;
  }

  /** Waits for the stored groups. Reads them again if `work` fails. */
  async #withLog(work: (log: GroupLog) => Promise<void>): Promise<void> {
    await this.loaded();
    const log = this.#log;
    if (log === undefined) throw notCoordinating();
    try {
      await work(log);
    } catch (error) {
      const { code, notAppended } = ProglogError.from(error);
      const isUnchanged = notAppended && code !== "OFFSET_MISMATCH";
      if (this.#log === log && !isUnchanged) this.#beginAgain(error);
      throw notCoordinating();
    }
  }

  #reportUsage(): void {
    const { usage, heldBytes } = this.#groups;
    this.#reportedBytes = (this.table?.bytes ?? 0) + heldBytes;
    this.#offsetsUsage.report(usage?.offsetsRatio, () => usage?.subject);
    this.#membersUsage.report(usage?.membersRatio, () => usage?.subject);
    if (usage !== undefined && usage.offsetsRatio >= 1) this.#warnOfFullTable(usage.subject);
  }

  /** Once for each time that this server leads. */
  #warnOfFullTable(subject: string | undefined): void {
    if (this.#term === undefined || this.#term.isFull) return;
    this.#term.isFull = true;
    const reason =
      "the offsets of a client's consumer groups have reached its share, and those of further partitions are rejected: " +
      "delete groups that are not used any more with proglog group delete";
    this.#options.observer.log("warn", "kafka.groups-full", {
      reason,
      subject: subject || undefined,
    });
  }

  #setTimer(): void {
    if (this.#log === undefined) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    const atMs = this.#groups.nextAtMs;
    if (atMs === Infinity) return;
    const waitMs = Math.min(Math.max(0, atMs - this.#nowMs), limits.timerMsMax);
    this.#cancelTimer = this.#options.clock.after(waitMs, () => {
      this.#cancelTimer = undefined;
      // After a pause of the process, requests that have arrived meanwhile renew sessions first.
      setImmediate(() => {
        if (this.#log !== undefined) this.#carryOut(this.#groups.tick(this.#nowMs));
      });
    });
  }
}
