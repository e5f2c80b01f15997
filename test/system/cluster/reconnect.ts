import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { ClusterProcesses } from "../support/cluster.ts";

export interface Reconnection {
  /** The time from when all servers were ready until every client had recovered. */
  readonly recoveredMs: number;
  /** The same from the restart of the servers. */
  readonly sinceStartMs: number;
}

/**
 * Kills all three servers while many clients follow the log. After the restart, every client must
 * receive a new record on its stream, and append one itself. The clients know all servers and use
 * the default options. They run in as many processes as the machine can run in parallel, because a
 * thousand clients in one process would wait for each other.
 */
export async function reconnectAtOnce(folder: string, count: number): Promise<Reconnection> {
  await using cluster = await ClusterProcesses.start({ folder });
  await using first = cluster.only(0);
  await first.produce({ value: Buffer.from("before") });
  const places = [...cluster.addresses.keys()];
  await using clients = new Crowd(cluster.addresses, count);
  await clients.say("follow");

  await Promise.all(places.map((at) => cluster.end(at, "SIGKILL")));
  const startedMs = performance.now();
  await Promise.all(places.map((at) => cluster.run(at)));
  const readyMs = performance.now();
  await clients.say("append");
  const doneMs = performance.now();
  return { recoveredMs: doneMs - readyMs, sinceStartMs: doneMs - startedMs };
}

/** The processes of the clients. */
class Crowd implements AsyncDisposable {
  readonly #children: readonly ChildProcess[];

  constructor(addresses: readonly string[], count: number) {
    const processes = availableParallelism();
    const program = join(import.meta.dirname, "reconnect-clients.ts");
    this.#children = Array.from({ length: processes }, (_, at) => {
      const share = Math.floor((count + at) / processes);
      return fork(program, [addresses.join(","), String(share)]);
    });
  }

  /** Resolves when every client has finished the command. */
  async say(what: "follow" | "append"): Promise<void> {
    await Promise.all(
      this.#children.map(async (child) => {
        const ended = once(child, "exit").then(([code, signal]) => {
          throw new Error(`clients ended with ${String(code ?? signal)}`);
        });
        child.send(what);
        await Promise.race([once(child, "message"), ended]);
      }),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(
      this.#children.map(async (child) => {
        if (child.exitCode !== null || child.signalCode !== null) return;
        child.kill("SIGKILL");
        await once(child, "exit");
      }),
    );
  }
}
