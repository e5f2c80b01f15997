import { createServer } from "node:net";
import type { Server } from "node:net";
import { TEST_PORT_MIN } from "../../runner/port-guard.ts";
import { until } from "../kafka/tools/until.ts";

const BLOCK_PORTS = 100;
/**
 * The blocks end below the system's range of automatic ports, so that a port is still free when its
 * server restarts.
 */
const BLOCKS = 220;

/**
 * Reserves ports for servers that are restarted. It is not enough to check that a port is free:
 * while a server is down, another process could take its port. So ports are assigned in blocks. The
 * process that listens on the first port of a block owns the whole block while it runs.
 */
export class Ports {
  #blockAt: number;
  /** The ports of this process's blocks that were never used. */
  #left: number[] = [];

  constructor(blockAt: number) {
    this.#blockAt = blockAt % BLOCKS;
  }

  /**
   * Returns a free port that was never used. Gossip members continue to contact killed ones, and
   * must not reach another test's member at the same port.
   */
  async next(): Promise<number> {
    for (;;) {
      const port = this.#left.shift();
      if (port === undefined) this.#left = await this.#claim();
      else if (await isFree(port)) return port;
    }
  }

  async #claim(): Promise<number[]> {
    for (let tries = 0; tries < BLOCKS; tries++) {
      const first = TEST_PORT_MIN + this.#blockAt * BLOCK_PORTS;
      this.#blockAt = (this.#blockAt + 1) % BLOCKS;
      const guard = await listenAt(first);
      if (guard === undefined) continue;
      guard.unref();
      return Array.from({ length: BLOCK_PORTS - 1 }, (_, at) => first + 1 + at);
    }
    throw new Error("every block of ports is taken");
  }
}

const ports = new Ports(process.pid);

/** Returns a port for one server of this process. */
export async function freePort(): Promise<number> {
  return await ports.next();
}

/** The block behind all others, which `freePort` never assigns. It is for addresses that a fixture has stored. */
export const STORED_PORT_MIN: number = TEST_PORT_MIN + BLOCKS * BLOCK_PORTS + 1;

/** Waits until this process owns that block, and its first ports are free. Disposal releases the block. */
export async function claimStoredPorts(count: number): Promise<AsyncDisposable> {
  const guard = await until("no other test has the stored ports", () =>
    listenAt(STORED_PORT_MIN - 1),
  );
  guard.unref();
  const release = () => new Promise<void>((resolve) => guard.close(() => resolve()));
  for (let port = STORED_PORT_MIN; port < STORED_PORT_MIN + count; port++) {
    if (await isFree(port)) continue;
    await release();
    throw new Error(`another program listens on port ${port}, which a fixture has stored`);
  }
  return { [Symbol.asyncDispose]: release };
}

async function isFree(port: number): Promise<boolean> {
  const server = await listenAt(port);
  if (server === undefined) return false;
  await new Promise((resolve) => server.close(resolve));
  return true;
}

async function listenAt(port: number): Promise<Server | undefined> {
  const server = createServer();
  return await new Promise((resolve) => {
    server.once("error", () => resolve(undefined));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });
}
