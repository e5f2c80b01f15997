import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { argv, memoryUsage } from "node:process";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type * as Agent from "../../src/agent/index.ts";
import { LoopWatch } from "../support/loop-watch.ts";
import { TurnWatch } from "../support/turn-watch.ts";
import { cpuMicros } from "../support/usage.ts";
import { answerParent } from "./answer-parent.ts";

const [, , dataDir = "", settings = "{}", agentUrl] = argv;
const { letHeapGrow, startAgent } =
  agentUrl === undefined
    ? await import("../../src/agent/index.ts")
    : ((await import(agentUrl)) as typeof Agent);

letHeapGrow();

const sockets = new Set<Socket>();
let closedBytes = 0;
for (const channel of ["net.client.socket", "net.server.socket"]) {
  subscribe(channel, (message) => {
    const { socket } = message as { readonly socket: Socket };
    sockets.add(socket);
    socket.once("close", () => {
      sockets.delete(socket);
      closedBytes += socket.bytesRead;
    });
  });
}

function heapBytes(): number {
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  return memoryUsage().heapUsed;
}

/** A complete server like `proglog agent`, which also reports figures of its own process. */
const given = JSON.parse(settings) as Partial<Agent.AgentConfig>;
const agent = await startAgent(
  { dataDir, rpcPort: 0, bindAddr: "127.0.0.1:0", ...given },
  // Log lines are formatted, but not written.
  { logs: { write: () => true } },
);
const loop = new LoopWatch();
const turns = new TurnWatch();

answerParent(
  {
    address: () => agent.rpcAddress,
    httpAddress: () => agent.httpAddress,
    healthAddress: () => agent.healthAddress,
    kafkaAddress: () => agent.kafkaAddress,
    gossipAddress: () => agent.gossipAddress,
    cpuMicros,
    heapBytes,
    receivedBytes: () => [...sockets].reduce((sum, { bytesRead }) => sum + bytesRead, closedBytes),
    watchLoop: () => loop.start(),
    loopDelay: () => loop.read(),
    takeLongestTurnMs: () => turns.takeLongestMs(),
  },
  () => agent.close(),
);
