import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import * as path from "node:path";
import type { Command } from "commander";
import { misconfigured } from "#base";
import { folderRemovalRetries } from "../../base/limits.ts";
import { addAgentOptions, configOf, type ServerOptions } from "../agent-options.ts";
import { makeDevSecurity } from "../certificates/dev-security.ts";
import { notice } from "../output/notice.ts";
import type { Context, Run } from "../run.ts";
import { devName, serveCluster } from "../serve-cluster.ts";
import { serve, untilSignal } from "../serve.ts";
import * as limits from "../limits.ts";

interface DevOptions extends ServerOptions {
  readonly replicas: string;
  readonly secure?: boolean;
}

const DEFAULTS = {
  httpPort: 8080,
  console: true,
  kafkaPort: "if-free",
  kafkaCreateTopics: true,
  kafkaGroupDelay: 0,
  kafkaSessionTimeoutMin: 100,
  // Flink's Kafka sink requests a transaction timeout of one hour.
  kafkaTransactionTimeoutMax: 3_600_000,
} as const;

export function define(command: Command, run: Run): void {
  command
    .option(
      "--replicas <number>",
      `number of servers to start as one cluster in this process, up to ${limits.devReplicasMax}; ports increase by 10 per server, but Kafka uses any free port unless --kafka-port is a number`,
      "1",
    )
    .option(
      "--secure",
      "create certificates and an ACL, with one client that has all permissions (root) and one that has none",
    );
  addAgentOptions(command, ["dataDir", "rpcPort", "httpPort", "kafkaPort", "logLevel"], {
    ...DEFAULTS,
    dataDir: "a temporary directory, deleted on exit",
  });
  command
    .option("--json", "print messages and log events as JSON lines")
    .action((options: DevOptions) =>
      run(options, async (context) => {
        const count = countOf(options.replicas);
        const throwAway = path.join(tmpdir(), `proglog-dev-${randomBytes(6).toString("hex")}`);
        try {
          const security =
            options.secure === true
              ? await makeDevSecurity(
                  `${throwAway}-certs`,
                  Array.from({ length: count }, (_, at) => devName(at)),
                )
              : undefined;
          const config = await configOf(context, options, {
            dataDir: throwAway,
            ...DEFAULTS,
            ...security?.settings,
          });
          if (config.dataDir === throwAway) {
            context.terminal.say(
              `the data in ${throwAway} will be deleted on exit; to keep it, set --data-dir`,
            );
          }
          warnOfUnusedData(context, config.dataDir, count);
          await untilSignal(context, () =>
            count === 1
              ? serve(context, config, security)
              : serveCluster(context, config, count, security),
          );
        } finally {
          const whole = { recursive: true, force: true, maxRetries: folderRemovalRetries };
          await rm(throwAway, whole);
          await rm(`${throwAway}-certs`, whole);
        }
      }),
    );
}

/**
 * Warns if the directory has data that this run will ignore. That happens after switching between a single server,
 * which uses the directory itself, and a cluster, whose servers each use a subdirectory.
 */
function warnOfUnusedData(context: Context, dataDir: string, count: number): void {
  const unused = count === 1 ? path.join(dataDir, devName(0)) : dataDir;
  if (!existsSync(path.join(unused, "meta.json"))) return;
  const owner = count === 1 ? "a cluster" : "a single server";
  const remedy = count === 1 ? "set --replicas to the size of that cluster" : "remove --replicas";
  notice(
    context,
    `${dataDir} contains the data of ${owner}, which this run does not use; to use it, ${remedy}`,
  );
}

function countOf(replicas: string): number {
  const count = /^\d+$/.test(replicas) ? Number(replicas) : 0;
  if (count >= 1 && count <= limits.devReplicasMax) return count;
  throw misconfigured(`--replicas ${replicas} must be a number from 1 to ${limits.devReplicasMax}`);
}
