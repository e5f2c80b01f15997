import { argv } from "node:process";
import { letHeapGrow, startAgent } from "../../src/agent/index.ts";
import type { AgentConfig } from "../../src/agent/index.ts";
import { LoopWatch } from "../support/loop-watch.ts";
import { answerParent } from "./answer-parent.ts";

letHeapGrow();

/** A complete server like `proglog agent`, which also reports figures of its own process. */
const given = JSON.parse(argv[3] ?? "{}") as Partial<AgentConfig>;
const agent = await startAgent(
  { dataDir: argv[2] ?? "", rpcPort: 0, bindAddr: "127.0.0.1:0", ...given },
  // Log lines are formatted, but not written.
  { logs: { write: () => true } },
);
const loop = new LoopWatch();

answerParent(
  {
    address: () => agent.rpcAddress,
    httpAddress: () => agent.httpAddress,
    kafkaAddress: () => agent.kafkaAddress,
    gossipAddress: () => agent.gossipAddress,
    watchLoop: () => loop.start(),
    loopDelay: () => loop.read(),
  },
  () => agent.close(),
);
