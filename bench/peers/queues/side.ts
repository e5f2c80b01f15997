import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { arch, execPath, platform, versions } from "node:process";
import { Child } from "../../processes/child.ts";
import { familyCpuSeconds, liveThreadsSeconds, residentMB } from "../../support/processes.ts";
import { Usage } from "../../support/usage.ts";
import { installPackages, type Program } from "../programs.ts";
import type { DelayLoads } from "./delay-loads.ts";
import type { Backlog, Drain, Drained, Enqueue, Stream } from "./loads.ts";
import type { LoneLoads } from "./lone-loads.ts";
import { type SystemName, SYSTEMS } from "./systems.ts";

const NODE_PACKAGE = `node-${platform}-${arch}`;

/** One side of a comparison: the server of a system, and its client in a process of its own. */
export class Side implements AsyncDisposable {
  /** The major version of the client's Node, if it is not that of the run. */
  readonly otherNode: number | undefined;
  readonly #server: Program;
  readonly #client: Child;

  private constructor(server: Program, client: Child, otherNode: number | undefined) {
    this.#server = server;
    this.#client = client;
    this.otherNode = otherNode;
  }

  /** `wrapper` is a command that runs the server. Throws `PeerAbsent`. */
  static async start(
    name: SystemName,
    directory: string,
    wrapper?: readonly string[],
  ): Promise<Side> {
    const { startServer, packages, nodeMin } = SYSTEMS[name];
    const folder = join(directory, name);
    mkdirSync(folder);
    const server = await startServer(folder, wrapper);
    try {
      const otherNode = nodeMin !== undefined && isOlderThan(nodeMin) ? nodeMin[0] : undefined;
      const all =
        otherNode === undefined ? packages : [...packages, `${NODE_PACKAGE}@${otherNode}`];
      if (all.length > 0) await installPackages(folder, all);
      const node =
        otherNode === undefined ? execPath : join(folder, "node_modules", NODE_PACKAGE, "bin/node");
      const place = JSON.stringify({ port: server.port, folder });
      return new Side(server, await Child.start("queue-process", [name, place], node), otherNode);
    } catch (error) {
      await server[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The rounds in which a worker empties a backlog of this queue. */
  backlog(queue: string, backlog: Backlog, drain: Drain): BacklogRounds {
    const { pid } = this.#server;
    const server = {
      get cpuSeconds() {
        return familyCpuSeconds(pid);
      },
    };
    const usage = new Usage(server, this.#client);
    const work = (): Promise<Drained> => this.drain(queue, drain);
    const rounds: BacklogRounds = {
      rates: [],
      misordered: 0,
      usage,
      run: async (isWarmUp) => {
        await this.#client.call("fill", [queue, backlog]);
        const { perSecond, misordered } = await (isWarmUp ? work() : usage.add(work));
        rounds.misordered += misordered;
        if (!isWarmUp) rounds.rates.push(perSecond);
      },
    };
    return rounds;
  }

  async enqueueWithIds(queue: string, enqueue: Enqueue): Promise<number> {
    return (await this.#client.call("enqueueWithIds", [queue, enqueue])) as number;
  }

  async drain(queue: string, drain: Drain): Promise<Drained> {
    return (await this.#client.call("drain", [queue, drain])) as Drained;
  }

  delayed<Load extends keyof DelayLoads>(
    load: Load,
    argument: Parameters<DelayLoads[Load]>[0],
  ): ReturnType<DelayLoads[Load]> {
    return this.#client.call("delayed", [load, argument]) as ReturnType<DelayLoads[Load]>;
  }

  /** Runs a load of single jobs on a queue, and measures its CPU time. */
  async lone<Load extends keyof LoneLoads>(
    queue: string,
    load: Load,
    argument: Parameters<LoneLoads[Load]>[0],
  ): Promise<Costed<Awaited<ReturnType<LoneLoads[Load]>>>> {
    const server = liveThreadsSeconds(this.#server.pid);
    const client = liveThreadsSeconds(this.#client.pid);
    const result = await this.#client.call("lone", [queue, load, argument]);
    return {
      result: result as Awaited<ReturnType<LoneLoads[Load]>>,
      serverSeconds: liveThreadsSeconds(this.#server.pid) - server,
      clientSeconds: liveThreadsSeconds(this.#client.pid) - client,
    };
  }

  get serverMB(): number {
    return residentMB(this.#server.pid);
  }

  async warmUp(queue: string, seconds: number): Promise<void> {
    await this.#client.call("warmUp", [queue, seconds]);
  }

  async stream(queue: string, stream: Stream): Promise<number[]> {
    return (await this.#client.call("stream", [queue, stream])) as number[];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client[Symbol.asyncDispose]();
    await this.#server[Symbol.asyncDispose]();
  }
}

export interface Costed<Result> {
  readonly result: Result;
  readonly serverSeconds: number;
  readonly clientSeconds: number;
}

export interface BacklogRounds {
  /** Records per second, for each round but the warm-up. */
  readonly rates: number[];
  misordered: number;
  readonly usage: Usage;
  run(isWarmUp: boolean): Promise<void>;
}

/** A wrong order is a fault of proglog, and only a remark for the others. */
export function checkOrder({ misordered }: BacklogRounds): void {
  if (misordered > 0) throw new Error(`${misordered} records came out of order, or twice`);
}

function isOlderThan([majorMin, minorMin]: readonly [number, number]): boolean {
  const [major = 0, minor = 0] = versions.node.split(".").map(Number);
  return major < majorMin || (major === majorMin && minor < minorMin);
}
