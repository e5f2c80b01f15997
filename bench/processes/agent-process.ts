import { argv } from "node:process";
import type * as Agent from "../../src/agent/index.ts";
import { cpuMicros } from "../support/usage.ts";
import { answerParent } from "./answer-parent.ts";

const [, , dataDir = "", settings = "{}", agentUrl] = argv;
const { letHeapGrow, startAgent } =
  agentUrl === undefined
    ? await import("../../src/agent/index.ts")
    : ((await import(agentUrl)) as typeof Agent);

letHeapGrow();

/** A complete server like `proglog agent`, which also reports figures of its own process. */
const given = JSON.parse(settings) as Partial<Agent.AgentConfig>;
const agent = await startAgent(
  { dataDir, rpcPort: 0, bindAddr: "127.0.0.1:0", ...given },
  // Log lines are formatted, but not written.
  { logs: { write: () => true } },
);

answerParent(
  {
    address: () => agent.rpcAddress,
    httpAddress: () => agent.httpAddress,
    healthAddress: () => agent.healthAddress,
    kafkaAddress: () => agent.kafkaAddress,
    gossipAddress: () => agent.gossipAddress,
    cpuMicros,
  },
  () => agent.close(),
);
