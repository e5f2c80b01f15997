/** Scripts with a former leader that believes to lead, while a lease lasts and nothing else is appended. */
import type { WorkRequest, WorkResult } from "../../src/base/index.ts";
import type { Violation } from "../checkers/index.ts";
import { Turn, World } from "../world/index.ts";
import { LeaseChecker } from "./checker.ts";
import { CommittedLog } from "./log.ts";
import { failure, type Server } from "./server.ts";
import { Servers } from "./servers.ts";
import { NO_FAULTS, Stage } from "./stage.ts";
import { TOPIC } from "./worker.ts";

const PLAN = { name: "billing", order: "key", attempts: 3, leaseMs: 1_000 } as const;
/** The seed decides whether and when an entry of the former leader arrives. */
const SEEDS = 8;

class Script {
  readonly violations: Violation[] = [];
  readonly servers: Servers;
  readonly #world: World;
  readonly #checker: LeaseChecker;
  readonly #turn = new Turn(false);
  #extension: WorkResult[] = [];
  #requests = 0;

  constructor(seed: number) {
    const log = new CommittedLog();
    this.#world = new World(seed);
    const stage = new Stage(this.#world, log);
    stage.faults = NO_FAULTS;
    log.create(TOPIC, 1);
    log.produce(TOPIC, 0, [{ value: Uint8Array.of(0) }]);
    this.servers = new Servers(stage, 3);
    const promises = { hasOnlyPoison: false, hasNoExpiries: false };
    this.#checker = new LeaseChecker(PLAN, promises, (rule, message) => {
      this.violations.push({ rule, message });
    });
    this.#checker.produced({ topic: TOPIC, partition: 0, offset: 0 }, 0, undefined);
  }

  /** The other servers do not learn of it. */
  lead(server: Server): void {
    this.servers.leader = server;
    server.learn(server, ++this.servers.term);
  }

  poll(server: Server, worker: string): void {
    this.#call(server, worker, [], 1);
  }

  extend(server: Server, worker: string): void {
    if (this.#extension.length === 0) this.violations.push({ rule: "X2", message: "no lease" });
    this.#call(server, worker, this.#extension, 0);
  }

  async until(ms: number): Promise<void> {
    await this.#turn.loop();
    await this.#turn.run(
      () => this.#world.step(ms),
      () => undefined,
    );
  }

  #call(server: Server, worker: string, results: WorkResult[], maxLeases: number): void {
    const sentMs = this.#world.nowMs;
    const request: WorkRequest = {
      topic: TOPIC,
      group: PLAN.name,
      worker,
      requestId: String(++this.#requests),
      results,
      maxLeases,
      runRecords: 1,
      waitMs: 0,
      settings: { leaseMs: PLAN.leaseMs },
    };
    this.#checker.sent(request, sentMs);
    server.router.work(request, { subject: "" }).then((response) => {
      this.#checker.answered(request, response, sentMs, this.#world.nowMs);
      for (const { lease } of response.leases) {
        this.#extension = [{ lease, offset: 0, outcome: "extend" }];
      }
    }, failure);
  }
}

/** The first worker takes the lease at 0 ms, and the second server takes over at 500 ms. */
async function play(
  rest: (script: Script, first: Server, second: Server, third: Server) => Promise<void>,
): Promise<readonly Violation[]> {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const script = new Script(seed);
    const first = script.servers.leader as Server;
    const others = script.servers.servers.filter((server) => server !== first);
    const [second, third] = others as [Server, Server];
    script.poll(first, "one");
    await script.until(500);
    script.lead(second);
    await rest(script, first, second, third);
    script.servers.close();
    if (script.violations.length > 0) return script.violations;
  }
  return [];
}

/** The former leader is asked for an extension, and the next one lets the lease expire. */
export function extensionByFormerLeader(): Promise<readonly Violation[]> {
  return play(async (script, first, second) => {
    await script.until(900);
    script.extend(first, "one");
    await script.until(1_600);
    script.poll(second, "two");
    await script.until(1_800);
  });
}

/** The former leader lets the lease expire. Its entry arrives after the next one has extended it. */
export function lateExpiry(): Promise<readonly Violation[]> {
  return play(async (script, first, second, third) => {
    await script.until(1_200);
    script.extend(second, "one");
    await script.until(1_250);
    first.learn(second, script.servers.term);
    await script.until(1_900);
    script.lead(third);
    script.poll(third, "two");
    await script.until(2_100);
  });
}
