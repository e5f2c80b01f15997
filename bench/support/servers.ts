import { statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentConfig } from "../../src/agent/index.ts";
import { Child } from "../processes/child.ts";
import { filesOf } from "./page-cache.ts";
import { residentMB } from "./processes.ts";

const SORT_SECONDS_MAX = 120;

/** The value of a server's metric, or 0 if it has none yet. The name includes its labels. */
export async function metricAt(address: string, name: string): Promise<number> {
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).split("\n");
  const line = lines.find((each) => each.startsWith(`proglog_${name} `));
  return Number(line?.split(" ").at(-1) ?? 0);
}

/** A server in its own process: a complete server or an echo server. */
class ServerProcess implements AsyncDisposable {
  protected readonly child: Child;
  readonly address: string;

  protected constructor(child: Child, address: string) {
    this.child = child;
    this.address = address;
  }

  get pid(): number {
    return this.child.pid;
  }

  get cpuSeconds(): number {
    return this.child.cpuSeconds;
  }

  get residentMB(): number {
    return residentMB(this.child.pid);
  }

  /** A complete server has this address only if it has a port for HTTP alone. */
  async httpAddress(): Promise<string> {
    return (await this.child.call("httpAddress")) as string;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.child[Symbol.asyncDispose]();
  }
}

/** A plain grpc-js server (`echo-server.ts`). */
export class EchoServer extends ServerProcess {
  static async start(directory: string): Promise<EchoServer> {
    const child = await Child.start("echo-server", [join(directory, "synced")]);
    return new EchoServer(child, (await child.call("address")) as string);
  }

  /** Sets the body of every HTTP answer. */
  async setHttpAnswer(answer: string): Promise<void> {
    await this.child.call("setHttpAnswer", answer);
  }
}

/** A complete server (`agent-process.ts`). */
export class AgentServer extends ServerProcess {
  #dataDir = "";

  /** `agentUrl` is the `proglog/agent` of another version. */
  static async start(
    directory: string,
    settings: Partial<AgentConfig> = {},
    wrapper?: readonly string[],
    agentUrl?: string,
  ): Promise<AgentServer> {
    const args = [join(directory, "data"), JSON.stringify(settings)];
    if (agentUrl !== undefined) args.push(agentUrl);
    const child = await Child.start("agent-process", args, undefined, wrapper);
    const server = new AgentServer(child, (await child.call("address")) as string);
    server.#dataDir = join(directory, "data");
    return server;
  }

  /** Defined only if `healthPort` is set. It serves the metrics without TLS. */
  async healthAddress(): Promise<string> {
    return (await this.child.call("healthAddress")) as string;
  }

  /** Defined only if `kafkaPort` is set. */
  async kafkaAddress(): Promise<string> {
    return (await this.child.call("kafkaAddress")) as string;
  }

  /** The bytes of its closed segments that it has not sorted. This assumes that it has deleted none. */
  async unsortedBytes(): Promise<number> {
    const segments = filesOf(this.#dataDir).filter((path) => path.endsWith(".log"));
    const closed = segments.sort().slice(0, -1);
    const bytes = closed.reduce((sum, path) => sum + statSync(path).size, 0);
    return bytes - (await metricAt(this.address, "log_sorted_bytes_total"));
  }

  async untilSorted(): Promise<void> {
    for (let seconds = 0; (await this.unsortedBytes()) > 0; seconds++) {
      if (seconds === SORT_SECONDS_MAX) throw new Error("the server does not sort its segments");
      await sleep(1_000);
    }
  }

  async gossipAddress(): Promise<string> {
    return (await this.child.call("gossipAddress")) as string;
  }

  /** More exact than `cpuSeconds`, which counts ticks of 10 ms. */
  async cpuMicros(): Promise<number> {
    return (await this.child.call("cpuMicros")) as number;
  }
}
