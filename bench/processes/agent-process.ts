import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { argv, memoryUsage } from "node:process";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { letHeapGrow, startAgent } from "../../src/agent/index.ts";
import type { AgentConfig } from "../../src/agent/index.ts";
import { LoopWatch } from "../support/loop-watch.ts";
import { TurnWatch } from "../support/turn-watch.ts";
import { answerParent } from "./answer-parent.ts";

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
const given = JSON.parse(argv[3] ?? "{}") as Partial<AgentConfig>;
const agent = await startAgent(
  { dataDir: argv[2] ?? "", rpcPort: 0, bindAddr: "127.0.0.1:0", ...given },
  // Log lines are formatted, but not written.
  { logs: { write: () => true } },
);
const loop = new LoopWatch();
const turns = new TurnWatch();

answerParent(
  {
    address: () => agent.rpcAddress,
    httpAddress: () => agent.httpAddress,
    kafkaAddress: () => agent.kafkaAddress,
    gossipAddress: () => agent.gossipAddress,
    heapBytes,
    receivedBytes: () => [...sockets].reduce((sum, { bytesRead }) => sum + bytesRead, closedBytes),
    watchLoop: () => loop.start(),
    loopDelay: () => loop.read(),
    takeLongestTurnMs: () => turns.takeLongestMs(),
  },
  () => agent.close(),
);
