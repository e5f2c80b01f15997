import { join } from "node:path";
import type { AgentConfig } from "../../src/agent/index.ts";
import { Child } from "../processes/child.ts";
import type { LoopDelay } from "./loop-watch.ts";
import { residentMB } from "./processes.ts";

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

  /** Starts to measure the delay of the process's event loop. */
  async watchLoop(): Promise<void> {
    await this.child.call("watchLoop");
  }

  async loopDelay(): Promise<LoopDelay> {
    return (await this.child.call("loopDelay")) as LoopDelay;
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
  static async start(
    directory: string,
    settings: Partial<AgentConfig> = {},
    wrapper?: readonly string[],
  ): Promise<AgentServer> {
    const args = [join(directory, "data"), JSON.stringify(settings)];
    const child = await Child.start("agent-process", args, undefined, wrapper);
    return new AgentServer(child, (await child.call("address")) as string);
  }

  /** Defined only if `kafkaPort` is set. */
  async kafkaAddress(): Promise<string> {
    return (await this.child.call("kafkaAddress")) as string;
  }

  async gossipAddress(): Promise<string> {
    return (await this.child.call("gossipAddress")) as string;
  }

  /** After a full collection. */
  async heapBytes(): Promise<number> {
    return (await this.child.call("heapBytes")) as number;
  }

  /** Over all TCP connections so far. */
  async receivedBytes(): Promise<number> {
    return (await this.child.call("receivedBytes")) as number;
  }

  /** Pauses the process, and with it its connections, until `resume`. */
  pause(): void {
    process.kill(this.child.pid, "SIGSTOP");
  }

  resume(): void {
    process.kill(this.child.pid, "SIGCONT");
  }
}
