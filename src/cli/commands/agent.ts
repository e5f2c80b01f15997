import type { Command } from "commander";
import { addAgentOptions, configOf } from "../agent-options.ts";
import type { CommonOptions, Run } from "../run.ts";
import { serve } from "../serve.ts";

interface AgentOptions extends CommonOptions {
  readonly configFile?: string;
}

/** What a first cluster needs. */
const USUAL_SETTINGS = [
  "dataDir",
  "nodeName",
  "bindAddr",
  "rpcPort",
  "healthPort",
  "kafkaPort",
  "console",
  "serverTlsCertFile",
  "serverTlsKeyFile",
  "serverTlsCaFile",
  "peerTlsCertFile",
  "peerTlsKeyFile",
  "aclPolicyFile",
  "bootstrapExpect",
  "startJoinAddrs",
  "gossipKey",
  "archive",
] as const;

export function define(command: Command, run: Run): void {
  addAgentOptions(command, USUAL_SETTINGS);
  command
    .option("--json", "print messages and log events as JSON lines")
    .addHelpText(
      "after",
      "\nEach setting also has a variable: PROGLOG_DATA_DIR is the same as --data-dir. Flags override variables,\n" +
        "and variables override the file.",
    )
    .action((options: AgentOptions & Readonly<Record<string, unknown>>) =>
      run(options, async (context) => serve(context, await configOf(context, options))),
    );
}
