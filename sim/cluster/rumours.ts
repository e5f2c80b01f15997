import type { MembersSeen } from "../../src/agent/cluster/known-servers.ts";
import { assert, below, chance, type Random } from "../../src/base/index.ts";
import type { Links, World } from "../world/index.ts";
import type { Host } from "./host.ts";

type Member = ReturnType<MembersSeen["members"]>[number];
type Listener = Parameters<MembersSeen["subscribe"]>[0];

export interface RumourOptions {
  /** The share of reports about other servers that are wrong. */
  readonly lieChance: number;
  /** The chance that a server does not see some of the others at first. */
  readonly splitChance: number;
}

interface Surroundings {
  readonly world: World;
  readonly machines: readonly Host[];
  readonly network: Links;
  readonly rumours: RumourOptions;
}

const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 900;
const SPLIT_MS_MAX = 8_000;
/**
 * More calls at one moment are an endless loop in which no time passes, so no timeout could end it.
 */
const CALLS_MAX = 10_000;
const VERSIONS: Member["versions"] = Uint8Array.of(1, 5, 2, 2, 5, 4);

/**
 * Gossip as one process receives it: late, and sometimes wrong. It can report a live server as
 * failed, a stopped one as alive, and one with a replaced disk with its earlier id.
 */
export class Rumours implements MembersSeen {
  readonly name: string;
  readonly #host: Host;
  readonly #around: Surroundings;
  readonly #random: Random;
  readonly #members: Map<string, Member> = new Map();
  readonly #listeners: Set<Listener> = new Set();
  /** Servers that are not visible before `splitUntilMs`. */
  readonly #hidden: ReadonlySet<Host>;
  readonly #splitUntilMs: number;
  #askedAtMs = 0;
  #calls = 0;

  constructor(host: Host, around: Surroundings) {
    const { world, machines, rumours } = around;
    const { life } = host.process;
    const random = world.random(`rumours ${host.number} ${life}`);
    this.name = host.name;
    this.#host = host;
    this.#around = around;
    this.#random = random;
    this.#members.set(host.name, memberOf(host));
    const isSplit = chance(random, rumours.splitChance);
    this.#hidden = new Set(machines.filter(() => isSplit && chance(random, 0.4)));
    this.#splitUntilMs = world.nowMs + below(random, SPLIT_MS_MAX);
    const listen = (): void => {
      if (host.process.life !== life) return;
      for (const other of machines) if (chance(random, 0.6)) this.#hear(other);
      world.after(PAUSE_MS_MIN + below(random, PAUSE_MS_MAX), listen);
    };
    world.after(below(random, PAUSE_MS_MIN), listen);
  }

  members(): readonly Member[] {
    const { nowMs } = this.#around.world;
    this.#calls = nowMs === this.#askedAtMs ? this.#calls + 1 : 1;
    this.#askedAtMs = nowMs;
    assert(
      this.#calls <= CALLS_MAX,
      `${this.name} makes more than ${CALLS_MAX} calls at one moment, which is an endless loop`,
    );
    return [...this.#members.values()];
  }

  subscribe(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #hear(other: Host): void {
    const { world, network, rumours } = this.#around;
    if (other === this.#host || other.replicaId === 0) return;
    if (world.nowMs < this.#splitUntilMs && this.#hidden.has(other)) return;
    const random = this.#random;
    const isHeard = !network.isBlocked(other.number, this.#host.number);
    let isAlive = other.isUp && (isHeard || chance(random, 0.3));
    if (chance(random, rumours.lieChance)) isAlive = !isAlive;
    // Other servers repeat old reports about a server that is unreachable.
    const known = this.#members.get(other.name);
    const isOld = known !== undefined && (!isHeard || chance(random, rumours.lieChance));
    const status = isAlive ? "alive" : "failed";
    const member = { ...(isOld ? known : memberOf(other)), status } as const;
    const isSame = known?.status === status && known.tags.replica_id === member.tags.replica_id;
    if (isSame) return;
    this.#host.run(() => {
      this.#members.set(member.name, member);
      const kind = isAlive ? "join" : "failed";
      for (const listener of this.#listeners) listener({ kind, member });
    });
  }
}

function memberOf({ number, name, replicaId, expect }: Host): Member {
  return {
    name,
    address: { ip: Uint8Array.of(10, 0, 0, number), port: 7_946 },
    tags: {
      role: "replica",
      replica_id: String(replicaId),
      rpc_addr: `${name}:8400`,
      expect: String(expect),
    },
    status: "alive",
    versions: VERSIONS,
  };
}
