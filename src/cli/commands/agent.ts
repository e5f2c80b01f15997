import type { Command } from "commander";
import { addAgentOptions, configOf, type ServerOptions } from "../agent-options.ts";
import type { Run } from "../run.ts";
import { serve, untilSignal } from "../serve.ts";

/** The settings needed for a first cluster, which the help lists first. */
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
      "\nEach setting also has an environment variable, such as PROGLOG_DATA_DIR for --data-dir.\n" +
        "Flags override environment variables, which override the configuration file.",
    )
    .action((options: ServerOptions) =>
      run(options, async (context) => {
        const config = await configOf(context, options);
        await untilSignal(context, () => serve(context, config));
      }),
    );
}
