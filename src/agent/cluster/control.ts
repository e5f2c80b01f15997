import { CLUSTER_METHODS, CONTROL_METHODS } from "#api/codecs";
import { membersOf, ProglogError, reported, retentionOf, systemClock, unknownTopic } from "#base";
import type {
  ArchiveStatus,
  Clock,
  ClusterMember,
  ClusterStatus,
  ConfigurationMember,
  Observer,
  RetentionSettings,
  StatusWarning,
  TopicPartition,
} from "#base";
import type { GroupAdmin } from "#groups/admin";
import type { Consumers } from "#groups/consumers/driver";
import { partitionNamed } from "#storage/log";
import type { LeaderMethodName, ControlRequest, ControlResponse } from "#api/methods";
import { isLeaderMethod, METHODS } from "#api/methods";
import { changeOrTimeout, leaderTarget } from "#cluster/replica";
import type { PeerDescription, Replica, ServerDescription } from "#cluster/replica";
import { partitionIn, permissionOfMethod } from "#server/service";
import type { CallAccess, Caller, ClusterControl, Gate, Handlers } from "#server/service";
import type { PeerCalls } from "#cluster/transport";
import type { Eraser } from "../erasure/eraser.ts";
import { erasureTimeoutMs } from "../../api/codecs/limits.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "../limits.ts";
import { tieringOf } from "../report/tiering.ts";
import type { AppendDrain } from "./append-drain.ts";
import { CommandSender } from "./command-sender.ts";
import { replicasSeen } from "./known-servers.ts";
import type { MembersSeen } from "./known-servers.ts";
import { transferTo } from "./leadership-transfer.ts";
import { listOpen } from "./open-transactions.ts";
import { OwnRemoval } from "./removals.ts";

export interface AgentControlDeps {
  readonly replica: Replica;
  readonly calls: PeerCalls;
  readonly eraser: Pick<Eraser, "eraseKey" | "eraseRange">;
  readonly clusterName: string;
  readonly describe: () => ServerDescription;
  readonly describePeer: (member: ConfigurationMember) => PeerDescription | undefined;
  /** Undefined until gossip has started, which is after the ports are open. */
  readonly membership: () => MembersSeen | undefined;
  /** Stops the appends of this server before it is removed. */
  readonly appendDrain: AppendDrain;
  /** Connects to a server that is not a member yet. */
  readonly learn: (member: ConfigurationMember) => void;
  /** Undefined until the ports are created. */
  readonly groups: () => GroupAdmin | undefined;
  readonly consumers?: (() => Pick<Consumers, "delayed"> | undefined) | undefined;
  /** Absent, or returns undefined, without the setting `archive`. */
  readonly archiveStatus?: (() => ArchiveStatus | undefined) | undefined;
  /** What needs attention on this server. Also for `GetStatus`. */
  readonly warnings?: ((status: ClusterStatus) => Promise<readonly StatusWarning[]>) | undefined;
  /** Undefined: every client has all permissions. */
  readonly gate: Gate | undefined;
  readonly observer: Observer;
  readonly clock?: Clock | undefined;
}

const UNREACHABLE: ReadonlySet<string> = new Set([
  "UNAVAILABLE",
  "NOT_LEADER",
  "DEADLINE_EXCEEDED",
]);

/** The fields that are read before a request reaches its handler. A request has some of them. */
interface CommonFields {
  readonly log?: string | undefined;
  readonly name?: string | undefined;
  readonly topic?: string | undefined;
  readonly partition?: number | undefined;
  readonly creator?: string | undefined;
}

/** The leader sends this to a server that it will remove. */
const DEPART = "Depart";

/** Precedes the name of a command whose permission the leader must check. A leader of 0.2.0 rejects it. */
const CHECKED = "Checked";

/** A forwarded command: the name of the method, and the request in the encoding of clients. */
interface ForwardedCall {
  readonly name: LeaderMethodName | typeof DEPART;
  readonly request: Buffer;
  /** The client, if the leader must check its permission, or count a topic or an erasure to it. */
  readonly caller?: Pick<Caller, "subject" | "peer"> | undefined;
}

/**
 * Commands of operators. The leader executes them; other servers forward them to it, one hop, and return the answer. The
 * server that receives the command checks the permission of the operator. Only for a client that may use some
 * consumer groups, and not all, the leader decides by its own access list.
 */
export class AgentControl implements ClusterControl {
  readonly #deps: AgentControlDeps;
  readonly #clock: Clock;
  readonly #sender: CommandSender;
  readonly ownRemoval: OwnRemoval;

  readonly #handlers: Handlers<LeaderMethodName> = {
    GetStatus: () => this.ownStatus(),
    TransferLeadership: (request, _access, signal) => this.#transfer(request, signal),
    AddMember: (request) => this.#add(request),
    RemoveMember: (request, _access, signal) => this.#remove(request, signal),
    CreateTopic: (request) => this.#changeTopic("create", request),
    SetTopic: (request) => this.#changeTopic("set", request),
    DeleteTopic: async ({ name, topicEpoch }) => {
      await this.#deps.replica.appends.changeTopic({ kind: "delete", name, topicId: topicEpoch });
      return {};
    },
    TruncateTopic: async ({ name }, _access, signal) => {
      const ends = await this.#deps.replica.retention.truncateTopic(name, signal);
      return { partitions: ends.map((lowest, partition) => ({ partition, lowest })) };
    },
    SetRetention: (request) => this.#setRetention(request),
    DeleteBefore: (request) => this.#deleteBefore(request),
    EraseRecords: (request, access) => {
      const { from, to = from + 1 } = request;
      const of = partitionOf(request);
      const erasure = this.#deps.eraser.eraseRange(of, { from, to }, (each) =>
        allows(access, each),
      );
      return this.#reporting(erasure, access);
    },
    EraseKey: (request, access) => {
      const { topic } = partitionOf(request);
      const key = typeof request.key === "string" ? Buffer.from(request.key) : request.key;
      const erasure = this.#deps.eraser.eraseKey(topic, key, (each) => allows(access, each));
      return this.#reporting(erasure, access);
    },
    ListDelayed: (request, _access, signal) =>
      (this.#deps.consumers?.() ?? starting()).delayed(partitionOf(request).topic, signal),
    ListGroups: (request, access) => this.#groups.list(request, access),
    ListReaders: (request, access) => this.#groups.readers(request, access),
    DescribeGroup: (request, access) => this.#groups.ask("describe", request, access),
    ResetGroup: (request, access) => this.#groups.ask("reset", request, access),
    DeleteGroup: (request, access) => this.#groups.ask("delete", request, access),
    RedriveGroup: (request, access) => this.#groups.ask("redrive", request, access),
    SkipRecord: (request, access) => this.#groups.ask("skip", request, access),
    ChangeGroup: (request, access) => this.#groups.ask("change", request, access),
    ListTransactions: (request) => {
      const { transactions, topicTable } = this.#deps.replica;
      const { inTopic: topic = "" } = request;
      const isMissing =
        topic !== "" && partitionNamed(topicTable, { topic, partition: 0 }) === undefined;
      if (isMissing) throw unknownTopic(topic);
      return listOpen(transactions.list("open"), request, this.#clock.now());
    },
    AbortTransaction: async (request) => ({
      aborted: await this.#deps.replica.transactions.abort(request, {}),
    }),
  };

  constructor(deps: AgentControlDeps) {
    this.#deps = deps;
    this.#clock = deps.clock ?? systemClock;
    this.#sender = new CommandSender(deps.calls, this.#clock, deps.observer);
    this.ownRemoval = new OwnRemoval(this.#clock);
    deps.calls.handle("control", (payload) => this.#answer(decodeForwardedCall(payload)));
  }

  async ask<Name extends LeaderMethodName>(
    name: Name,
    request: ControlRequest<Name>,
    access?: CallAccess,
    signal?: AbortSignal,
  ): Promise<ControlResponse<Name>> {
    const { replica } = this.#deps;
    for (let attempt = 1; ; attempt++) {
      const { leader } = replica;
      try {
        if (replica.decides || leader === undefined)
          return await this.#decide(name, request, access, signal);
        const answer = this.#forward(leader, name, request, access);
        if (!this.#isOwnRemoval(name, request)) return await answer;
        return await this.ownRemoval.asked(answer, {});
      } catch (error) {
        const { code } = ProglogError.from(error);
        // Without a leader, the status of this server is still useful.
        if (name === "GetStatus" && UNREACHABLE.has(code)) return this.#decide(name, request);
        // Nothing was changed. The leadership has moved, possibly because of this command.
        if (code !== "NOT_LEADER" || attempt === limits.controlAttemptsMax) throw error;
      }
      const isOther = (): boolean => replica.leader?.replicaId !== leader?.replicaId;
      await this.#leadingOr(isOther);
    }
  }

  /** Waits until this server leads or `isSo` is true, for a limited time. */
  #leadingOr(isSo: () => boolean): Promise<boolean> {
    const { replica } = this.#deps;
    const isOver = (): boolean => replica.isLeading || isSo();
    return changeOrTimeout(replica, isOver, this.#clock, limits.transferTimeoutMs);
  }

  #isOwnRemoval(name: LeaderMethodName, request: CommonFields): boolean {
    return name === "RemoveMember" && request.name === this.#deps.describe().id;
  }

  async #forward<Name extends LeaderMethodName>(
    leader: ConfigurationMember,
    name: Name,
    request: ControlRequest<Name>,
    access: CallAccess | undefined,
  ): Promise<ControlResponse<Name>> {
    // This throws for other partitions of `default`: a leader of 0.2.0 would use partition 0.
    partitionOf(request);
    const { topicsRefusal } = this.#deps.replica.levels;
    const { scope, slow = false } = METHODS[name];
    const { encodeRequest, decodeResponse } = CONTROL_METHODS[name];
    const isOfTopics = scope === "topic" || topicOf(request) !== undefined;
    // A leader of an earlier version would ignore the topic, and for example delete records of `default`.
    if (isOfTopics && topicsRefusal !== undefined) throw topicsRefusal;
    const log = topicOf(request) ?? "";
    const { creator = "" }: CommonFields = request;
    const named = creator === "" ? undefined : { subject: creator, peer: "" };
    const isErasure = name === "EraseRecords" || name === "EraseKey";
    const needsCaller = isErasure || (scope === "groups" && access?.allowsAllGroups === false);
    const caller = needsCaller ? access?.caller : named;
    const payload = encodeForwardedCall({
      name,
      request: encodeRequest({ ...request, log }),
      caller,
    });
    const timeoutMs = slow ? erasureTimeoutMs : baseLimits.controlTimeoutMs;
    const answer = this.#sender.send(leader, payload, access?.caller.subject ?? creator, timeoutMs);
    return decodeResponse(
      await answer.catch((caught: unknown) => {
        const error = ProglogError.from(caught);
        if (error.code !== "UNKNOWN_METHOD") throw error;
        // The client adds that the version may be an earlier one.
        const text = `the leader ${leader.name} does not know ${name}`;
        throw new ProglogError(error.code, text, { cause: error, notAppended: true });
      }),
    );
  }

  async #answer({ name, request, caller }: ForwardedCall): Promise<Uint8Array> {
    if (name !== DEPART) return this.#answerCommand(name, request, caller);
    await this.#deps.appendDrain.begin();
    return new Uint8Array();
  }

  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- it ties the codec to the handler
  async #answerCommand<Name extends LeaderMethodName>(
    name: Name,
    request: Buffer,
    caller: ForwardedCall["caller"],
  ): Promise<Uint8Array> {
    const { replica, gate } = this.#deps;
    if (!replica.decides) throw replica.appends.notLeader();
    const { decodeRequest, encodeResponse } = CONTROL_METHODS[name];
    const { path } = CLUSTER_METHODS[name];
    const access =
      caller &&
      gate?.accessOf(gate.callerAt(caller.subject, caller.peer), permissionOfMethod(path), path);
    const decoded = decodeRequest(request);
    const asked = name === "CreateTopic" ? { ...decoded, creator: caller?.subject } : decoded;
    return encodeResponse(await this.#decide(name, asked, access));
  }

  async #decide<Name extends LeaderMethodName>(
    name: Name,
    request: ControlRequest<Name>,
    access?: CallAccess,
    signal?: AbortSignal,
  ): Promise<ControlResponse<Name>> {
    const { replica, observer } = this.#deps;
    // A wrong partition of `default` is refused before the wait and the log line.
    partitionOf(request);
    if (name !== "GetStatus") {
      // A new leader can decide as soon as it has committed an entry.
      await this.#leadingOr(() => !replica.decides);
      if (!replica.isLeading) throw replica.appends.notLeader();
      if (METHODS[name].changes) {
        observer.log("info", "cluster.control", {
          method: name,
          subject: access?.caller.subject,
          ...loggable(request),
        });
      }
    }
    return this.#handlers[name](request, access, signal);
  }

  get #groups(): GroupAdmin {
    return this.#deps.groups() ?? starting();
  }

  /** The answer to `GetStatus` as this server knows it. */
  async ownStatus(): Promise<ClusterStatus> {
    const status = this.#status();
    const warnings = (await this.#deps.warnings?.(status)) ?? [];
    return warnings.length === 0 ? status : { ...status, warnings };
  }

  #status(): ClusterStatus {
    const { replica, clusterName, describe } = this.#deps;
    const { term, commitIndex, lastIndex, configuration, damaged } = replica.status;
    const { clusterId, id } = describe();
    const members = membersOf(configuration);
    // A new server has old members from the history. Its own name among them would look like a finished replacement.
    const isNew =
      !members.some(({ replicaId }) => replicaId === replica.replicaId) &&
      (clusterId === "" || members.some(({ name }) => name === id));
    const tiering = tieringOf(replica.log.tiering.status);
    const archive = this.#deps.archiveStatus?.();
    return {
      clusterName,
      clusterId,
      term,
      commitIndex,
      lastIndex,
      damaged,
      answeredBy: id,
      leader: replica.leader?.name ?? "",
      lowest: replica.partitions.default.lowestOffset,
      next: replica.partitions.default.highWatermark,
      retention: replica.retention.rule,
      storage: {
        // The table lacks `default`.
        topics: replica.topicTable.size + 1,
        partitions: replica.topicTable.partitionCount + 1,
        sizeBytes: replica.log.sizeBytes,
        retentionTotalBytes: replica.retention.totalBytesMax,
        ...(tiering !== undefined && { tiering }),
      },
      ...(archive !== undefined && { archive }),
      members: isNew ? [] : members.map((member) => this.#memberOf(member)),
    };
  }

  #memberOf(member: ConfigurationMember): ClusterMember {
    const { replica, describe, describePeer } = this.#deps;
    const { name, replicaId } = member;
    const { voters, votersOutgoing } = replica.status.configuration;
    const isOwn = replicaId === replica.replicaId;
    const isVoter = [...voters, ...votersOutgoing].some((voter) => voter.replicaId === replicaId);
    const { rpcAddress = "" } = (isOwn ? describe() : describePeer(member)) ?? {};
    const other = replica.isLeading
      ? {
          matchedIndex: replica.members.matched(replicaId),
          silentMs: replica.members.silentMs(replicaId),
        }
      : { matchedIndex: undefined, silentMs: undefined };
    const own = { matchedIndex: replica.status.lastIndex, silentMs: 0 };
    return {
      name,
      replicaId,
      rpcAddress,
      role: isVoter ? "voter" : "learner",
      isLeader: replica.leader?.replicaId === replicaId,
      ...(isOwn ? own : other),
    };
  }

  async #transfer(
    { to = "" }: ControlRequest<"TransferLeadership">,
    signal: AbortSignal | undefined,
  ): Promise<ControlResponse<"TransferLeadership">> {
    const { replica } = this.#deps;
    const target = to === "" ? undefined : this.#voter(to).replicaId;
    if (target === undefined && replica.status.configuration.voters.length === 1) {
      throw new ProglogError("UNAVAILABLE", "the cluster has no other voter that could lead");
    }
    const leader = await transferTo(replica, target, this.#clock, signal);
    if (leader !== undefined) {
      // If a third server has won the election, the command is repeated there.
      if (target !== undefined && leader.replicaId !== target) throw replica.appends.notLeader();
      return { leader: leader.name };
    }
    const what = to === "" ? "no other voter could" : `${to} could not`;
    const text = `${what} take over in time: see proglog cluster status for voters that are behind or unreachable`;
    throw new ProglogError("UNAVAILABLE", text);
  }

  /** Adds a learner. The reconciler makes it a voter when it has caught up. */
  async #add({ name }: ControlRequest<"AddMember">): Promise<ControlResponse<"AddMember">> {
    const { replica, membership, learn } = this.#deps;
    const member = replicasSeen(membership()).find((seen) => seen.name === name);
    if (member === undefined) {
      const text = `gossip knows no running server ${name}: start it with --start-join-addrs`;
      throw new ProglogError("CONFIGURATION", text);
    }
    learn(member);
    await replica.members.addLearner(member);
    return { member: this.#memberOf(member) };
  }

  /**
   * A leader does not remove itself. It first transfers the leadership, and the new leader removes it, so that the
   * remaining servers learn that the removal is committed.
   */
  async #remove(
    { name, force = false }: ControlRequest<"RemoveMember">,
    signal: AbortSignal | undefined,
  ): Promise<ControlResponse<"RemoveMember">> {
    const { replica } = this.#deps;
    const named = membersOf(replica.status.configuration).filter((member) => member.name === name);
    if (named.length === 0) throw unknownMember(name);
    for (const member of named) {
      const { replicaId } = member;
      if (!force) this.#checkMajorityWithout(replicaId);
      if (replicaId === replica.replicaId) {
        await this.#transfer({ to: "" }, signal);
        throw replica.appends.notLeader();
      }
      await this.#letDepart(member);
      await replica.members.remove(replicaId);
    }
    return {};
  }

  /** Lets a server complete its appends before the removal. Does not wait for one that is unreachable or of an earlier version. */
  async #letDepart(member: ConfigurationMember): Promise<void> {
    const { replica, calls } = this.#deps;
    if (replica.members.silentMs(member.replicaId) >= limits.promotedSilentMs) return;
    const payload = encodeForwardedCall({ name: DEPART, request: Buffer.alloc(0) });
    try {
      await calls.call(member, "control", payload, { timeoutMs: limits.appendDrainAskedMsMax });
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
    }
  }

  /** Rejects a removal after which no majority is reachable, because the cluster could not change anything any more. */
  #checkMajorityWithout(gone: number): void {
    const { replica } = this.#deps;
    const left = replica.status.configuration.voters.filter(({ replicaId }) => replicaId !== gone);
    if (left.length === 0) {
      throw new ProglogError(
        "CONFIGURATION",
        "it is the only voter, and a cluster needs at least one",
      );
    }
    const isHeard = ({ replicaId }: ConfigurationMember): boolean =>
      replicaId === replica.replicaId ||
      replica.members.silentMs(replicaId) < limits.promotedSilentMs;
    const heard = left.filter(isHeard).length;
    if (heard > left.length / 2) return;
    const text = `only ${heard} of the ${left.length} remaining voters are reachable, which is no majority`;
    throw new ProglogError("CONFIGURATION", `${text}: start the others first, or use --force`);
  }

  async #changeTopic(
    kind: "create" | "set",
    { name, partitions, settings = {}, creator }: ControlRequest<"CreateTopic">,
  ): Promise<ControlResponse<"CreateTopic">> {
    const { replica } = this.#deps;
    await replica.appends.changeTopic({
      kind,
      name,
      partitions: partitions || undefined,
      settings,
      creator,
    });
    return {};
  }

  async #setRetention(request: ControlRequest<"SetRetention">): Promise<RetentionSettings> {
    const { replica } = this.#deps;
    const topic = topicOf(request);
    if (topic !== undefined) return this.#setTopicRetention(topic, request);
    const { retentionBytes, retentionMs } = replica.retention.rule;
    await replica.retention.set({
      retentionBytes: request.retentionBytes ?? retentionBytes,
      retentionMs: request.retentionMs ?? retentionMs,
    });
    return replica.retention.rule;
  }

  async #setTopicRetention(
    name: string,
    request: ControlRequest<"SetRetention">,
  ): Promise<RetentionSettings> {
    const { replica } = this.#deps;
    // Without a limit, the field is 0 and the setting of the topic is absent.
    const textOf = (limit: number): string => (limit === 0 ? "" : String(limit));
    const { retentionBytes, retentionMs } = request;
    const settings = {
      ...(retentionBytes !== undefined && { "retention.bytes": textOf(retentionBytes) }),
      ...(retentionMs !== undefined && { "retention.ms": textOf(retentionMs) }),
    };
    await replica.appends.changeTopic({ kind: "set", name, settings });
    const present = retentionOf(replica.topicTable.named(name)?.settings ?? {});
    return {
      retentionBytes: Math.max(0, present.retentionBytes),
      retentionMs: Math.max(0, present.retentionMs),
    };
  }

  async #deleteBefore(
    request: ControlRequest<"DeleteBefore">,
  ): Promise<ControlResponse<"DeleteBefore">> {
    const { replica } = this.#deps;
    const of = partitionOf(request);
    await replica.retention.removeBefore(of, request.offset);
    // The topic may have been deleted meanwhile.
    const id = partitionNamed(replica.topicTable, of);
    return {
      lowest: id === undefined ? request.offset : replica.partitions.recordsOf(id).lowestOffset,
    };
  }

  #reporting<T>(erasure: Promise<T>, access: CallAccess | undefined): Promise<T> {
    return erasure.catch((error: unknown) => {
      throw reported(this.#deps.observer, error, access?.caller.subject);
    });
  }

  #voter(name: string): ConfigurationMember {
    const { voters } = this.#deps.replica.status.configuration;
    const voter = voters.find((each) => each.name === name);
    if (voter === undefined) throw unknownMember(name);
    return voter;
  }
}

/** The topic in `log`; undefined for `default`, which has its own retention and is older than topics. */
function topicOf({ log = "" }: CommonFields): string | undefined {
  return leaderTarget(partitionIn({ log }))?.topic;
}

/** Throws like `partitionIn`. */
function partitionOf({ log = "", topic, partition = 0 }: CommonFields): TopicPartition {
  // Only in the field `log` does an empty name mean `default`.
  return topic === "" ? { topic, partition } : partitionIn({ log: topic ?? log, partition });
}

/** Without an access list, and from a follower of 0.3.0, a command has no client. */
function allows(access: CallAccess | undefined, topic: string): boolean {
  return access?.allows(topic) ?? true;
}

function starting(): never {
  throw new ProglogError("UNAVAILABLE", "the server is starting: retry", { notAppended: true });
}

function unknownMember(name: string): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", `no voter or learner is called ${name}`);
}

function loggable(request: object): Record<string, string> {
  // An empty text is an absent field. An erased key must not stay in the server's log.
  const given = Object.entries(request).filter(
    ([name, value]) => value !== undefined && value !== "" && name !== "key",
  );
  const textOf = (value: unknown): string =>
    typeof value === "string" ? value : JSON.stringify(value);
  return Object.fromEntries(given.map(([name, value]) => [name, textOf(value)]));
}

/** Texts, each after its length u8, then the request: the name, or `CHECKED` · subject · peer · name. */
function encodeForwardedCall({ name, request, caller }: ForwardedCall): Uint8Array {
  const texts = caller === undefined ? [name] : [CHECKED, caller.subject, caller.peer, name];
  return Buffer.concat([
    ...texts.flatMap((text) => [Buffer.of(text.length), Buffer.from(text)]),
    request,
  ]);
}

function decodeForwardedCall(payload: Uint8Array): ForwardedCall {
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  let end = 0;
  const nextText = (): string => {
    const at = end + 1;
    end = at + (bytes[end] ?? 0);
    return bytes.toString("utf8", at, end);
  };
  const first = nextText();
  const caller = first === CHECKED ? { subject: nextText(), peer: nextText() } : undefined;
  const name = caller === undefined ? first : nextText();
  if (name !== DEPART && !isLeaderMethod(name)) {
    throw new ProglogError(
      "UNKNOWN_METHOD",
      `this version has no method ${JSON.stringify(name.slice(0, 64))}`,
    );
  }
  return { name, request: bytes.subarray(end), caller };
}
