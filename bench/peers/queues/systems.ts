import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as NodeClient from "../../../src/clients/node/index.ts";
import type { Program } from "../programs.ts";
import { startPostgres } from "../postgres.ts";
import { startRedisServer } from "../redis.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { unpackRelease } from "../../support/release.ts";
import { AgentServer } from "../../support/servers.ts";
import type { Queue, QueuePlace } from "./queue.ts";

export type SystemName =
  | "proglog"
  | "proglog-queue"
  | "proglog-cluster"
  | "proglog-release"
  | "pg-boss"
  | "groupmq"
  | "BullMQ"
  | "BullMQ-defaults";

interface System {
  /** `wrapper` is a command that runs the server. PostgreSQL ignores it. */
  readonly startServer: (folder: string, wrapper?: readonly string[]) => Promise<Program>;
  /** What npm installs for its client. */
  readonly packages: readonly string[];
  /** The oldest Node on which its client runs, if that is newer than ours. */
  readonly nodeMin?: readonly [major: number, minor: number];
  /** Runs in the process of the client, which loads no other client. */
  readonly open: (place: QueuePlace, name: string) => Promise<Queue>;
}

const RELEASE_FOLDER = "release";

const PROGLOG_QUEUE: System = {
  startServer: startProglog,
  packages: [],
  open: async (place, name) => (await import("./proglog.ts")).openProglogQueue(place, name),
};

const BULLMQ: System = {
  startServer: startDurableRedis,
  packages: ["bullmq@6", "ioredis@5"],
  open: async (place, name) => (await import("./redis-queues.ts")).openBullMq(place, name),
};

export const SYSTEMS: Readonly<Record<SystemName, System>> = {
  proglog: {
    startServer: startProglog,
    packages: [],
    open: async (place, name) => (await import("./proglog.ts")).openProglog(place, name),
  },
  "proglog-queue": PROGLOG_QUEUE,
  "proglog-cluster": { ...PROGLOG_QUEUE, startServer: startProglogCluster },
  "proglog-release": {
    startServer: (folder, wrapper) =>
      startProglog(folder, wrapper, unpackRelease(join(folder, RELEASE_FOLDER))),
    packages: [],
    async open(place, name) {
      const client = join(place.folder, RELEASE_FOLDER, "dist", "client", "index.js");
      const { connect } = (await import(pathToFileURL(client).href)) as typeof NodeClient;
      return (await import("./proglog.ts")).openProglogQueue(place, name, connect);
    },
  },
  "pg-boss": {
    startServer: startPostgres,
    packages: ["pg-boss@12"],
    nodeMin: [22, 12],
    open: async (place, name) => (await import("./pg-boss.ts")).openPgBoss(place, name),
  },
  groupmq: {
    startServer: startDurableRedis,
    packages: ["groupmq@1", "ioredis@5"],
    open: async (place, name) => (await import("./redis-queues.ts")).openGroupMq(place, name),
  },
  BullMQ: BULLMQ,
  "BullMQ-defaults": {
    ...BULLMQ,
    startServer: (folder, wrapper) => startRedisServer(folder, [], wrapper),
  },
};

function startDurableRedis(folder: string, wrapper?: readonly string[]): Promise<Program> {
  return startRedisServer(folder, undefined, wrapper);
}

async function startProglog(
  folder: string,
  wrapper?: readonly string[],
  agentUrl?: string,
): Promise<Program> {
  const server = await AgentServer.start(folder, {}, wrapper, agentUrl);
  return programOf(server, server);
}

/** The program is the leader, so the followers' CPU time and fsyncs do not count. */
async function startProglogCluster(folder: string, wrapper?: readonly string[]): Promise<Program> {
  const cluster = await AgentCluster.start(folder, 3, {}, { wrapper });
  return programOf(await cluster.leader(), cluster);
}

function programOf({ pid, address }: AgentServer, owner: AsyncDisposable): Program {
  return {
    pid,
    port: Number(address.split(":").at(-1)),
    [Symbol.asyncDispose]: () => owner[Symbol.asyncDispose](),
  };
}
