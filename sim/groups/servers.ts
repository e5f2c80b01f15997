import { below, chance, type Random } from "../../src/base/index.ts";
import {
  type GroupReply,
  type GroupRequest,
  Groups,
  type GroupsAction,
  type GroupsOptions,
  GroupTable,
} from "../../src/groups/kafka/core/index.ts";
import type { World } from "../world/index.ts";
import type { GroupChecker } from "./checker.ts";

/** A request without its number and UUID, which the server gives it. */
export type Sent<R extends GroupRequest = GroupRequest> = R extends GroupRequest
  ? Omit<R, "request" | "uuid">
  : never;

/** A reply, and the term of the leader that gave it. */
export interface Answered {
  readonly body: GroupReply;
  /** 0 if the leader does not know the members yet. */
  readonly term: number;
}

interface Entry {
  readonly payload: Uint8Array;
  readonly appendedAt: number;
}

interface Proposal extends Entry {
  readonly token: number;
}

interface Waiting {
  readonly reply: (answer: Answered | undefined) => void;
}

/** A server: its part of the replicated log, and the coordinator, which is busy on the leader. */
export class GroupServer {
  readonly table: GroupTable = new GroupTable();
  groups: Groups;
  /** The term in which it leads, or believes to. */
  term = 0;
  /** It leads, but has not applied all entries of earlier terms. */
  isLoading = false;
  /** The number of entries in its table. */
  applied = 0;
  readonly waiting: Map<number, Waiting> = new Map();
  readonly proposals: Proposal[] = [];
  /** The time of the next tick that is scheduled. */
  tickAtMs = Infinity;

  constructor(options: GroupsOptions) {
    this.groups = new Groups(options);
  }
}

export interface ServerFaults {
  /** The mean time until an entry is committed. */
  readonly commitMsMean: number;
  /** The chance that the log refuses an entry, for example because it is full. */
  readonly refusalChance: number;
}

/**
 * Servers with one replicated log. The log itself is only modelled: a new leader has all committed
 * entries, and some that its predecessor did not know to be committed.
 */
export class GroupServers {
  readonly servers: readonly GroupServer[];
  faults: ServerFaults;
  /** The leader of the highest term; undefined during an election. */
  leader: GroupServer | undefined;
  term = 0;
  readonly #options: GroupsOptions;
  readonly #world: World;
  readonly #checker: GroupChecker;
  readonly #random: Random;
  readonly #log: Entry[] = [];
  #requests = 0;

  constructor(
    world: World,
    count: number,
    checker: GroupChecker,
    faults: ServerFaults,
    options: GroupsOptions = {},
  ) {
    this.#options = options;
    this.#world = world;
    this.#checker = checker;
    this.#random = world.random("servers");
    this.faults = faults;
    this.servers = Array.from({ length: count }, () => new GroupServer(options));
  }

  /** Whether the leader has applied all entries of earlier terms. */
  get isReady(): boolean {
    return this.leader?.isLoading === false;
  }

  /** Delivers a request. The reply is undefined if the connection ends first. */
  receive(
    server: GroupServer,
    groupId: string,
    sent: Sent,
    reply: (answer: Answered | undefined) => void,
  ): void {
    this.#requests += 1;
    const request = this.#requests;
    server.waiting.set(request, { reply });
    const event = { ...sent, request, uuid: String(request) } as GroupRequest;
    this.#act(server, server.groups.handle(groupId, event, this.#world.nowMs));
  }

  /** The committed offset, as a linearizable read; undefined if this server does not lead. */
  offset(server: GroupServer, groupId: string, partition: number): number | undefined {
    if (server !== this.leader || !this.isReady) return undefined;
    return server.table.offset(groupId, { topicId: 1, partition })?.offset ?? -1;
  }

  /**
   * Elects another leader. The former one learns of it later, or has crashed; until then, it answers
   * what needs no commit.
   */
  elect(isCrash: boolean): void {
    const former = this.leader;
    this.leader = undefined;
    this.term += 1;
    const { term } = this;
    this.#world.note("election", term, isCrash ? 1 : 0);
    if (former !== undefined) {
      // The successor can have entries whose commit the former leader did not learn of.
      const survivors = below(this.#random, former.proposals.length + 1);
      for (const proposal of former.proposals.slice(0, survivors)) this.#log.push(proposal);
      former.proposals.length = 0;
      if (isCrash) this.#crash(former);
      else this.#world.after(below(this.#random, 1_000), () => this.#depose(former));
    }
    this.#world.after(100 + below(this.#random, 1_500), () => {
      if (this.term === term) this.#lead(former, term);
    });
  }

  /** The leader steps down, which shows requests without a reply. */
  stop(): void {
    const { leader } = this;
    this.leader = undefined;
    if (leader !== undefined) this.#depose(leader);
  }

  /** Brings all tables to the end of the log, and returns their bytes. */
  tables(): Uint8Array[] {
    return this.servers.map((server) => {
      this.#apply(server);
      return server.table.encode();
    });
  }

  #lead(former: GroupServer | undefined, term: number): void {
    const others = this.servers.filter((server) => server !== former);
    const leader = others[below(this.#random, others.length)] ?? this.servers[0];
    if (leader === undefined) return;
    // It may still believe to lead in an earlier term.
    this.#depose(leader);
    this.leader = leader;
    leader.term = term;
    leader.isLoading = true;
    leader.groups.load();
    this.#world.after(below(this.#random, 200), () => {
      if (this.term !== term) return;
      // Like a restart from a snapshot.
      if (chance(this.#random, 0.5)) leader.table.restore(leader.table.encode());
      this.#apply(leader);
      leader.groups.elected(leader.table, this.#world.nowMs);
      leader.isLoading = false;
      this.#schedule(leader);
    });
  }

  #depose(server: GroupServer): void {
    if (server.term === 0 || server === this.leader) return;
    server.proposals.length = 0;
    this.#act(server, server.groups.deposed(this.#world.nowMs));
    this.#checker.deposed(server.groups, server.waiting.size);
    server.term = 0;
    server.isLoading = false;
  }

  #crash(server: GroupServer): void {
    const waiting = [...server.waiting.values()];
    server.waiting.clear();
    server.groups = new Groups(this.#options);
    server.term = 0;
    server.isLoading = false;
    server.tickAtMs = Infinity;
    for (const { reply } of waiting) reply(undefined);
  }

  #act(server: GroupServer, actions: readonly GroupsAction[]): void {
    for (const action of actions) {
      if (action.kind === "append") this.#propose(server, action.token, action.payload);
      else this.#reply(server, action.request, action.body);
    }
    this.#schedule(server);
  }

  #reply(server: GroupServer, request: number, body: GroupReply): void {
    const waiting = server.waiting.get(request);
    if (waiting === undefined) {
      this.#checker.report("C1", `request ${request} has two replies, or was never sent`);
      return;
    }
    server.waiting.delete(request);
    // Until then, it accepts the heartbeats of all members, as Kafka does.
    const term = server.isLoading ? 0 : server.term;
    const errorCode = "errorCode" in body ? body.errorCode : (body.errorCodes[0] ?? 0);
    this.#world.note(body.kind, request, errorCode, term);
    waiting.reply({ body, term });
  }

  #propose(server: GroupServer, token: number, payload: Uint8Array): void {
    const proposal = { token, payload, appendedAt: Math.floor(this.#world.nowMs) };
    // The followers do not take entries of a former leader.
    if (server !== this.leader) return;
    if (chance(this.#random, this.faults.refusalChance)) {
      const { groups } = server;
      this.#world.after(0, () => {
        if (server.groups === groups) this.#decided(server, token, false);
      });
      return;
    }
    server.proposals.push(proposal);
    const delayMs = 0.5 + below(this.#random, 2 * this.faults.commitMsMean);
    this.#world.after(delayMs, () => this.#commitUpTo(server, proposal));
  }

  /** A commit includes all earlier entries. */
  #commitUpTo(server: GroupServer, proposal: Proposal): void {
    const count = server.proposals.indexOf(proposal) + 1;
    for (const committed of server.proposals.splice(0, count)) {
      this.#log.push(committed);
      this.#apply(server);
      this.#decided(server, committed.token, true);
    }
  }

  #decided(server: GroupServer, token: number, isCommitted: boolean): void {
    this.#act(server, server.groups.appended(token, isCommitted, this.#world.nowMs));
  }

  #apply(server: GroupServer): void {
    for (const entry of this.#log.slice(server.applied)) server.table.apply(entry);
    server.applied = this.#log.length;
  }

  #schedule(server: GroupServer): void {
    const { groups } = server;
    const { nextAtMs } = groups;
    if (nextAtMs >= server.tickAtMs) return;
    server.tickAtMs = nextAtMs;
    this.#world.after(Math.max(0, nextAtMs - this.#world.nowMs), () => {
      if (server.groups !== groups || server.tickAtMs !== nextAtMs) return;
      server.tickAtMs = Infinity;
      this.#act(server, groups.tick(this.#world.nowMs));
    });
  }
}
