import { setImmediate as nextTurn } from "node:timers/promises";
import {
  assert,
  DEFAULT_TOPIC,
  internalContentOf,
  isDeadName,
  isDerivedName,
  isInternalName,
  originOfOutcomes,
  ProglogError,
  QUOTAS_TOPIC,
  sourceIdOfDelayed,
  WORKER_TOPICS,
  withFields,
  withoutHint,
} from "#base";
import type { TopicLookup } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { HiddenTopics, SortedTopics } from "./hidden-topics.ts";
import { OPERATIONS } from "./permissions.ts";
import type { Action, Permission } from "./permissions.ts";

/** The client of a connection. Where a method takes a list of actions, any one of them is enough. */
export interface Caller {
  /** The name for log lines, in ASCII. */
  readonly subject: string;
  /** The client's `address:port`. */
  readonly peer: string;
  /** Returns undefined if the caller may perform at least one of `actions` on the topic, and the error otherwise. */
  rejection(actions: readonly Action[], topic: string): ProglogError | undefined;
  /** Like `rejection`, but succeeds if the caller may perform one of the actions on at least one topic. */
  rejectionEverywhere(actions: readonly Action[], topic: string): ProglogError | undefined;
  /**
   * Whether one of the actions is allowed by an ACL line that gives this topic's exact name, rather than a pattern. As
   * an exception, a wildcard for all topics is accepted if the ACL's model supports only allow rules.
   */
  isAllowedByName(actions: readonly Action[], topic: string): boolean;
  /**
   * Whether an ACL line denies one of the actions for this specific topic. A catch-all deny line normally does not
   * count.
   *
   * `derived` names a topic that holds copies of this topic's records, such as a dead-letter topic. A catch-all deny
   * line does count if it matches `topic` but not `derived`.
   */
  isDeniedFor(actions: readonly Action[], topic: string, derived?: string): boolean;
  /** Whether `isDeniedFor` may be true for some topic. This is an estimate, so it must not replace that check. */
  isDeniedSomewhere(actions: readonly Action[]): boolean;
  /**
   * Present if the caller's login can end by itself, as a token does. Calls back once with a retriable error, with
   * which streams and waits must end. The methods above do not report it. Returns a function that unsubscribes.
   */
  readonly onEnd?: ((listener: (error: ProglogError) => void) => () => void) | undefined;
  /** Set if the request's password or token was not accepted. It fails even a call that needs no permission. */
  readonly loginError?: ProglogError | undefined;
}

/** Whether the error is about the caller's token, rather than its permissions. */
export function isAboutToken({ details: { reason } }: ProglogError): boolean {
  return typeof reason === "string" && reason.startsWith("token-");
}

/** The properties of a consumer group that determine who may use it. */
export interface GroupClaims {
  /**
   * The topics that the group reads, as one or more lists. Permission checks are cached by the identity of each list.
   * So reuse the same list object while it is unchanged, and create a new one whenever a topic is added.
   */
  readonly topics: readonly Iterable<string>[];
  /** The authenticated client that owns the group; empty if unknown. */
  readonly owner: string;
  /**
   * Matters only while the group has no topics. If true, the group is reserved for `owner`. If false, any consumer may
   * take the group over.
   */
  readonly isTaken: boolean;
}

/** An access decision to be logged. */
export interface Decision {
  readonly outcome: "allowed" | "denied" | "revoked";
  readonly caller: Caller | undefined;
  readonly method: string;
  readonly topic: string;
  readonly group?: string | undefined;
  readonly error?: ProglogError | undefined;
}

/** The access control state that all calls share. */
export interface AccessContext {
  readonly auditAll: boolean;
  /**
   * Caches successful permission checks for groups. The key is a topic list from `GroupClaims.topics`, and the value is
   * the set of callers (see `CallAccess.#cacheKey`) that may use every topic in that list. Without this cache, each
   * heartbeat could recheck thousands of topics.
   */
  consumers: WeakMap<Iterable<string>, Set<string>>;
  hidden: HiddenTopics;
  /** See `GateOptions.topics`. */
  readonly topics: TopicLookup | undefined;
  /**
   * Returns the source topics of `topic`: those whose records are copied into it, for example as dead letters (see
   * `sourcesOf` in `base`). If `topic` has no source yet and gains one later, `Gate` rechecks the permissions of all
   * open calls.
   */
  sourcesOf(topic: string): readonly string[];
  /** The name of the topic with this id, if it exists. */
  nameOf(topicId: number): string | undefined;
  report(decision: Decision): void;
}

/** Logged in place of a topic when a decision is not about one particular topic. */
const ANY_TOPIC = "*";

/**
 * A constant one-element list for each action. `Caller` caches its decisions by list object, so a new array would miss
 * the cache.
 */
const ALONE: Readonly<Record<Action, readonly Action[]>> = {
  produce: ["produce"],
  consume: ["consume"],
  read: ["read"],
  monitor: ["monitor"],
  administer: ["administer"],
  backup: ["backup"],
};

const UNKNOWN_CALLER: Caller = {
  subject: "",
  peer: "",
  rejection: () => denied("the client on this connection could not be identified"),
  rejectionEverywhere: () => denied("the client on this connection could not be identified"),
  isAllowedByName: () => false,
  isDeniedFor: () => true,
  isDeniedSomewhere: () => true,
};

/**
 * Checks the permissions of one call or request, following `permissions.ts`. Only the first denial is logged, because a
 * request can name thousands of topics. Methods whose names begin with `allows` log nothing.
 */
export class CallAccess {
  readonly caller: Caller;
  readonly #context: AccessContext;
  readonly #permission: Permission | undefined;
  readonly #method: string;
  /** The last topic that the caller was allowed to use. */
  #topic: string | undefined;
  #hasReported = false;
  /** See `forNamedTopics`. */
  #namedTopics: readonly string[] | undefined;

  constructor(
    context: AccessContext,
    caller: Caller | undefined,
    permission: Permission | undefined,
    method: string,
  ) {
    this.caller = caller ?? UNKNOWN_CALLER;
    this.#context = context;
    this.#permission = permission;
    this.#method = method;
  }

  /** Whether the caller may use groups as an operator of the cluster. Deny lines can still exclude topics. */
  get isGroupOperator(): boolean {
    return this.#permission?.scope === "group" && this.#has(this.#permission.operators);
  }

  /** Whether the caller administers the cluster, and an ACL line may take some topic away from it. */
  get isRestrictedAdministrator(): boolean {
    return this.#has(ALONE.administer) && this.caller.isDeniedSomewhere(ALONE.administer);
  }

  get allowsSomething(): boolean {
    return this.#rejectionEverywhere() === undefined;
  }

  /**
   * Returns an error if there is no topic or group at all on which the caller may perform this operation. Even if this
   * check passes, the specific topics and groups in the request must still be checked.
   */
  rejectionAtStart(): ProglogError | undefined {
    const error = this.caller.loginError ?? this.#rejectionEverywhere();
    // Denials are always reported here, but allowed calls only if they are cluster operations. Allowed health checks
    // are too frequent to log, and other allowed calls are reported later, once their topic or group is known.
    if (this.#permission?.scope === "cluster") this.#report("denied", DEFAULT_TOPIC, error);
    else if (error !== undefined) this.#report("denied", ANY_TOPIC, error);
    return error;
  }

  /** Returns a `CallAccess` for the same caller and method that checks a different permission. */
  withPermission(permission: Permission): CallAccess {
    return new CallAccess(this.#context, this.caller, permission, this.#method);
  }

  /**
   * Returns the checker for a command that changes a group only in the topics that it names, each of which must pass
   * `rejection`. An operator then needs no permission for the group's other topics, but other clients still do.
   *
   * The exception applies only if the group already reads all of `topics`. Adding a topic changes the whole group,
   * because each of its consumers then needs permission for that topic.
   */
  forNamedTopics(topics: Iterable<string>): CallAccess {
    if (!this.isGroupOperator) return this;
    const access = new CallAccess(this.#context, this.caller, this.#permission, this.#method);
    access.#namedTopics = [...topics];
    return access;
  }

  /** Whether no ACL line stops an administrator of the cluster from changing the topic, its jobs or its groups. */
  allowsToChange(topic: string): boolean {
    return !this.#isOverridden(OPERATIONS.administerTopic, topic);
  }

  /**
   * Throws unless `allowsToChange` holds for all topics that an administrator's command affects. The client has not
   * named these topics, so the error calls them `what`.
   */
  checkChanges(topics: Iterable<string>, what: string): void {
    for (const topic of topics) {
      if (this.allowsToChange(topic)) continue;
      const error = this.#overridden(what);
      this.#report("denied", topic, error);
      throw error;
    }
  }

  /** Why the caller may not use the topic; undefined if it may. An empty name means `default`. */
  rejection(name: string): ProglogError | undefined {
    const topic = name || DEFAULT_TOPIC;
    const error = this.#rejectionFor(this.#permission, topic);
    if (error !== undefined || topic !== this.#topic) this.#report("denied", topic, error);
    if (error === undefined) this.#topic = topic;
    return error;
  }

  /** Throws unless the caller may use the topic. */
  check(topic: string): void {
    const rejection = this.rejection(topic);
    if (rejection !== undefined) throw rejection;
  }

  allows(topic: string): boolean {
    return this.#rejectionFor(this.#permission, topic) === undefined;
  }

  /** Whether the caller may list the topic, and no ACL line denies it `monitor` for the topic. */
  allowsToMonitor(topic: string): boolean {
    return (
      this.#rejectionFor(OPERATIONS.list, topic) === undefined &&
      !this.#isDenied(ALONE.monitor, topic)
    );
  }

  /**
   * Returns the cached flags for the topics that the caller may not list (see `HiddenTopics.marksOf`). The flags are
   * valid until the ACL changes.
   */
  hiddenAmong(topics: SortedTopics): Uint8Array {
    assert(this.#permission === OPERATIONS.list, "only lists share these decisions");
    return this.#context.hidden.marksOf(this.caller.subject, topics);
  }

  /** Rechecks a previously allowed topic (by default the last one), because the policy may have changed. */
  rejectionAfterWait(topic: string | undefined = this.#topic): ProglogError | undefined {
    const error =
      topic === undefined
        ? this.#rejectionEverywhere()
        : this.#rejectionFor(this.#permission, topic);
    if (error !== undefined) this.#report("revoked", topic ?? DEFAULT_TOPIC, error);
    return error;
  }

  /** Whether the caller may no longer use a topic that it was allowed to use. */
  isRevoked(topic: string): boolean {
    return this.rejectionAfterWait(topic) !== undefined;
  }

  /**
   * Call this for each request message on a stream, so that one denial is logged per message instead of one per stream.
   */
  beginRequest(): void {
    this.#hasReported = false;
  }

  /** Call this when a stream that stands for separate calls falls idle. Its next request is audited like a new call. */
  forgetTopic(): void {
    this.#topic = undefined;
  }

  /**
   * Returns an error if the caller may not use the group. Undefined `claims` mean that the group does not exist, so the
   * caller may create it. `added` holds the claims that the request would add to the group.
   */
  groupRejection(
    group: string,
    claims: GroupClaims | undefined,
    added?: GroupClaims,
  ): ProglogError | undefined {
    const obstacle = this.#obstacleIn(claims) ?? (added && this.#obstacleIn(added));
    const name = JSON.stringify(group.slice(0, baseLimits.topicNameCharsMax));
    // The denied topic appears only in the server log, not in the client's error.
    const why =
      obstacle?.topic === undefined
        ? "the group belongs to another client and does not read any topics"
        : "this requires permission to consume each topic that the group reads";
    const error =
      obstacle &&
      (this.#rejectionEverywhere() ??
        (this.isGroupOperator
          ? this.#overridden(
              `a topic that the consumer group ${name} reads`,
              this.#namedTopics === undefined
                ? "To change only one of the group's other topics, use --topic, or a request with a topic field"
                : "Specify a topic that the group already reads, because adding one changes the whole group",
            )
          : denied(
              `${this.caller.subject} is not permitted to use the consumer group ${name}: ${why}`,
            )));
    this.#report("denied", obstacle?.topic ?? ANY_TOPIC, error, group);
    return error;
  }

  /**
   * Returns an error unless the caller has created the worker group, or may produce to its topic or administer it. Such
   * a client is responsible for the jobs, which a change of the group can destroy. `creator` is empty if it is unknown.
   */
  creatorRejection(group: string, topic: string, creator: string): ProglogError | undefined {
    const { subject } = this.caller;
    if (creator !== "" && creator === subject) return undefined;
    for (const permission of [OPERATIONS.produce, OPERATIONS.administerTopic]) {
      if (this.#rejectionFor(permission, topic) === undefined) return undefined;
    }
    const error = denied(
      `${subject} is not permitted to change the group "${group}", because it has not created that group: this requires the additional "produce" or "administer" permission on ${topic}`,
    );
    this.#report("denied", topic, error, group);
    return error;
  }

  /** Whether a group reads a topic that the caller may not consume. Logs nothing. */
  lacksTopicOf(claims: GroupClaims | undefined): boolean {
    return this.#obstacleIn(claims)?.topic !== undefined;
  }

  /**
   * Whether the caller may see the group in listings. This is stricter than the check for using the group: any consumer
   * may take over an unused group, but listings treat that group as still reserved for its owner.
   */
  allowsToSee(claims: GroupClaims | undefined): boolean {
    return this.#obstacleIn(claims && withFields(claims, { isTaken: true })) === undefined;
  }

  /** Checks long topic lists over several event loop turns, and caches the result for `groupRejection`. */
  async prepareFor({ topics }: Pick<GroupClaims, "topics">): Promise<void> {
    const isOperator = this.isGroupOperator;
    if (isOperator && !this.#checksOperators(topics)) return;
    const { consumers } = this.#context;
    const key = this.#cacheKey(isOperator);
    let count = 0;
    for (const list of topics) {
      if (consumers.get(list)?.has(key) === true) continue;
      for (const topic of list) {
        if (!this.#allowsInGroup(topic, isOperator)) return;
        if (++count % baseLimits.policyDecisionsPerTurn === 0) await nextTurn();
      }
      consumers.set(list, (consumers.get(list) ?? new Set<string>()).add(key));
    }
  }

  /** Removes the "did you mean" hint from an error if it names a topic that the caller may not list. */
  shown(error: ProglogError): ProglogError {
    const similar = error.code === "UNKNOWN_LOG" ? error.details["similar"] : undefined;
    const isHidden =
      similar !== undefined && this.#rejectionFor(OPERATIONS.list, similar) !== undefined;
    return isHidden ? withoutHint(error) : error;
  }

  #rejectionEverywhere(): ProglogError | undefined {
    const { caller } = this;
    if (this.#permission === undefined) return undefinedMethod();
    const { scope, actions, operators } = this.#permission;
    if (scope === "none") return undefined;
    if (scope === "cluster") return caller.rejection(actions, DEFAULT_TOPIC);
    const error = caller.rejectionEverywhere(actions, DEFAULT_TOPIC);
    if (error === undefined || operators.length === 0) return error;
    if (scope === "group") return this.#has(operators) ? undefined : error;
    return caller.rejectionEverywhere(operators, DEFAULT_TOPIC) && error;
  }

  #rejectionFor(permission: Permission | undefined, topic: string): ProglogError | undefined {
    const { caller } = this;
    if (permission === undefined) return undefinedMethod();
    const { scope, actions, operators } = permission;
    if (scope === "none") return undefined;
    const error = this.#rejectionOfActions(actions, scope === "cluster" ? DEFAULT_TOPIC : topic);
    const isInternal = isInternalName(topic, this.#context.topics);
    // Administering an internal topic requires the permission for the whole cluster, because deleting that topic would
    // delete all consumer groups stored in it.
    if (isInternal && permission === OPERATIONS.administerTopic) {
      return (
        caller.rejection(actions, DEFAULT_TOPIC) ??
        (this.#isOverridden(permission, topic) ? this.#overridden(topic) : undefined)
      );
    }
    // This internal topic stores delayed records. They must be protected by the ACL lines for their destination topic,
    // but those lines cannot match here, because the internal topic's name does not contain the destination's name. So
    // clients are denied direct reads, and must use `ListDelayed`.
    if (isInternal && sourceIdOfDelayed(topic) !== undefined) {
      if (scope !== "group" && this.#has(operators)) return undefined;
      return denied(
        `${caller.subject} is not permitted to use ${topic}, which stores delayed records`,
      );
    }
    if (error === undefined) {
      if (permission !== OPERATIONS.consume && permission !== OPERATIONS.work) return undefined;
      const original = isDerivedName(topic) ? this.#context.sourcesOf(topic).at(-1) : topic;
      const hasAllGroups = isInternalName(original ?? topic, this.#context.topics);
      return hasAllGroups ? this.#rejectionOfAllGroups(topic) : undefined;
    }
    const isOperator = this.#has(operators) || (scope !== "group" && this.#has(operators, topic));
    if (!isOperator) return error;
    if (!this.#isOverridden(permission, topic)) return undefined;
    return permission.overriddenBy?.includes("administer") ? this.#overridden(topic) : error;
  }

  /**
   * Whether an ACL line takes the topic away from an operator. This is the only place that decides it. The topic of
   * delayed records counts as a part of their destination.
   */
  #isOverridden(permission: Permission | undefined, topic: string): boolean {
    const actions = permission?.overriddenBy;
    if (actions === undefined) return false;
    if (this.#isDenied(actions, topic)) return true;
    const id = isInternalName(topic, this.#context.topics) ? sourceIdOfDelayed(topic) : undefined;
    const destination = id === undefined ? undefined : this.#context.nameOf(id);
    return destination !== undefined && this.#isDenied(actions, destination);
  }

  #overridden(what: string, advice?: string): ProglogError {
    const { subject } = this.caller;
    return denied(
      subject === ""
        ? `a call that was forwarded without its client's identity is not permitted to administer ${what}: an ACL line denies it to some client. Send the call to the leader, or give all servers the same ACL`
        : `${subject} is not permitted to administer ${what}: an ACL line denies it${advice === undefined ? "" : `. ${advice}`}`,
    );
  }

  /** Whether an ACL line denies one of the actions for this specific topic, or for one of its source topics. */
  #isDenied(actions: readonly Action[], topic: string): boolean {
    return this.caller.isDeniedFor(actions, topic) || this.#isSourceDenied(actions, topic);
  }

  /**
   * Returns an error unless the caller may perform one of `actions` on `topic`. A derived topic, such as a dead-letter
   * topic, holds copies of another topic's records. So ACL lines that deny an action on that source topic apply too.
   */
  #rejectionOfActions(actions: readonly Action[], topic: string): ProglogError | undefined {
    const { caller } = this;
    const error = caller.rejection(actions, topic);
    if (error !== undefined) return this.#isInherited(actions, topic) ? undefined : error;
    if (!this.#isSourceDenied(actions, topic)) return undefined;
    const isLeft = (action: Action): boolean =>
      caller.rejection(ALONE[action], topic) === undefined &&
      !this.#isSourceDenied(ALONE[action], topic);
    if (actions.some(isLeft)) return undefined;
    return denied(
      `${caller.subject} does not have ${actions.join(" or ")} permission on ${topic}: it is ${isDeadName(topic) ? "a dead-letter" : "an outcomes"} topic, and the ACL denies access to its source topic`,
    );
  }

  /** An outcomes topic has the permissions of its queue, except `produce` and those that a line denies for it. */
  #isInherited(actions: readonly Action[], topic: string): boolean {
    const { topics } = this.#context;
    const origin = topics && originOfOutcomes(topic, topics);
    if (origin === undefined || this.#context.nameOf(origin.topicId) !== origin.topic) return false;
    return actions.some(
      (action) =>
        action !== "produce" &&
        this.#has(ALONE[action], origin.topic) &&
        !this.#isDenied(ALONE[action], topic),
    );
  }

  #isSourceDenied(actions: readonly Action[], topic: string): boolean {
    if (!isDerivedName(topic)) return false;
    return this.#context
      .sourcesOf(topic)
      .some((source) => this.caller.isDeniedFor(actions, source, topic));
  }

  /**
   * Checks read access to an internal topic, which stores the data of all groups. The caller must be an operator, or
   * pass `isAllowedByName`. An ACL pattern that only happens to match the topic's name is not enough.
   */
  #rejectionOfAllGroups(topic: string): ProglogError | undefined {
    const { actions, operators } = OPERATIONS.describeGroup;
    // The state of worker groups includes the errors of their handlers, which can quote the records of any topic.
    const isForOperators = !WORKER_TOPICS.includes(topic);
    if (isForOperators && this.#has(operators)) return undefined;
    // A wildcard can pass `isAllowedByName`, but only operators may see the quotas of other users.
    if (topic === QUOTAS_TOPIC) {
      return denied(
        `${this.caller.subject} is not permitted to consume ${topic}, which stores all client quotas: this requires the additional "monitor" permission`,
      );
    }
    if (this.caller.isAllowedByName(actions, topic)) return undefined;
    return denied(
      `${this.caller.subject} is not permitted to consume ${topic}, which stores all ${internalContentOf(topic).what}: this requires an ACL line that names this topic${isForOperators ? ', or the additional "monitor" permission' : ""}`,
    );
  }

  /**
   * Returns undefined if the caller may use the group. If one of the group's topics prevents this, the result names that
   * topic.
   */
  #obstacleIn(claims: GroupClaims | undefined): { readonly topic?: string } | undefined {
    const isOperator = this.isGroupOperator;
    if (isOperator && !this.#checksOperators(claims?.topics ?? [])) return undefined;
    if (this.#permission?.scope !== "group") return {};
    const { consumers } = this.#context;
    const { subject } = this.caller;
    const key = this.#cacheKey(isOperator);
    let hasTopics = false;
    for (const list of claims?.topics ?? []) {
      const isKnown = consumers.get(list)?.has(key) === true;
      for (const topic of list) {
        hasTopics = true;
        if (isKnown) break;
        if (!this.#allowsInGroup(topic, isOperator)) return { topic };
      }
      if (!isKnown) consumers.set(list, (consumers.get(list) ?? new Set<string>()).add(key));
    }
    if (hasTopics || isOperator) return undefined;
    if (!this.allowsSomething) return {};
    if (claims?.isTaken !== true || claims.owner === subject) return undefined;
    // A group created by 0.2.0 has no owner until a member's next request sets one.
    if (claims.owner === "" && this.#permission === OPERATIONS.joinGroup) return undefined;
    // Only administrators may use another client's group. Without an ACL, every client is an administrator.
    return this.#has(OPERATIONS.administerCluster.actions) ? undefined : {};
  }

  /** Whether an operator's use of a group that reads these topics depends on all of them. */
  #checksOperators(lists: GroupClaims["topics"]): boolean {
    if (this.#permission?.overriddenBy === undefined) return false;
    if (this.#namedTopics === undefined) return true;
    const added = new Set(this.#namedTopics);
    for (const list of lists) {
      for (const topic of list) {
        added.delete(topic);
        if (added.size === 0) return false;
      }
    }
    return added.size > 0;
  }

  /** An operator that may change a group need not be allowed to join it, so its decisions are cached separately. */
  #cacheKey(isOperator: boolean): string {
    // A subject cannot contain a newline.
    return isOperator ? `operator\n${this.caller.subject}` : this.caller.subject;
  }

  #allowsInGroup(topic: string, isOperator: boolean): boolean {
    if (isOperator && !this.#isOverridden(this.#permission, topic)) return true;
    return this.#has(OPERATIONS.joinGroup.actions, topic);
  }

  #has(actions: readonly Action[], topic: string = DEFAULT_TOPIC): boolean {
    return actions.length > 0 && this.#rejectionOfActions(actions, topic) === undefined;
  }

  /** Logs an access decision. An undefined `error` means that the call was allowed. */
  #report(
    rejection: "denied" | "revoked",
    topic: string,
    error: ProglogError | undefined,
    group?: string,
  ): void {
    if (error === undefined ? !this.#context.auditAll : this.#hasReported) return;
    this.#hasReported ||= error !== undefined;
    const outcome = error === undefined ? "allowed" : rejection;
    const caller = this.caller === UNKNOWN_CALLER ? undefined : this.caller;
    this.#context.report({ outcome, caller, method: this.#method, topic, group, error });
  }
}

function undefinedMethod(): ProglogError {
  return denied("no permission is defined for this method");
}

function denied(sentence: string): ProglogError {
  return new ProglogError("PERMISSION_DENIED", sentence, { notAppended: true });
}
