import type { Program } from "../programs.ts";
import { startPostgres } from "../postgres.ts";
import { startRedisServer } from "../redis.ts";
import { AgentServer } from "../../support/servers.ts";
import type { Queue, QueuePlace } from "./queue.ts";

export type SystemName =
  "proglog" | "proglog-queue" | "pg-boss" | "groupmq" | "BullMQ" | "BullMQ-defaults";

interface System {
  readonly startServer: (folder: string) => Promise<Program>;
  /** What npm installs for its client. */
  readonly packages: readonly string[];
  /** The oldest Node on which its client runs, if that is newer than ours. */
  readonly nodeMin?: readonly [major: number, minor: number];
  /** Runs in the process of the client, which loads no other client. */
  readonly open: (place: QueuePlace, name: string) => Promise<Queue>;
}

const BULLMQ: System = {
  startServer: startRedisServer,
  packages: ["bullmq@6", "ioredis@5"],
  open: async (place, name) => (await import("./redis-queues.ts")).openBullMq(place, name),
};

export const SYSTEMS: Readonly<Record<SystemName, System>> = {
  proglog: {
    startServer: startProglog,
    packages: [],
    open: async (place, name) => (await import("./proglog.ts")).openProglog(place, name),
  },
  "proglog-queue": {
    startServer: startProglog,
    packages: [],
    open: async (place, name) => (await import("./proglog.ts")).openProglogQueue(place, name),
  },
  "pg-boss": {
    startServer: startPostgres,
    packages: ["pg-boss@12"],
    nodeMin: [22, 12],
    open: async (place, name) => (await import("./pg-boss.ts")).openPgBoss(place, name),
  },
  groupmq: {
    startServer: startRedisServer,
    packages: ["groupmq@1", "ioredis@5"],
    open: async (place, name) => (await import("./redis-queues.ts")).openGroupMq(place, name),
  },
  BullMQ: BULLMQ,
  "BullMQ-defaults": { ...BULLMQ, startServer: (folder) => startRedisServer(folder, []) },
};

async function startProglog(folder: string): Promise<Program> {
  const server = await AgentServer.start(folder);
  return {
    pid: server.pid,
    port: Number(server.address.split(":").at(-1)),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}
