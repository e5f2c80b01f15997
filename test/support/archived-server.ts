import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { startAgent } from "../../src/agent/index.ts";
import type { Agent, AgentConfig, AgentOptions } from "../../src/agent/index.ts";
import { openStore } from "../../src/storage/archive/index.ts";
import type { ObjectStore } from "../../src/storage/archive/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { until } from "./cluster.ts";
import { PROMPT_GOSSIP } from "./gossip-profile.ts";

/** Servers in this process that share an archive in a directory. All are closed at the end of the test. */
export class ArchivedServers {
  readonly archive: string;
  readonly store: ObjectStore;
  readonly #folder = mkdtempSync(join(tmpdir(), "proglog-archived-"));
  readonly #agents: Agent[] = [];

  constructor(t: TestContext) {
    this.archive = this.path("archive");
    this.store = openStore(this.archive, { env: {} });
    t.after(async () => {
      await Promise.allSettled(this.#agents.map((agent) => agent.close()));
      rmSync(this.#folder, { recursive: true });
    });
  }

  path(name: string): string {
    return join(this.#folder, name);
  }

  /** Starts a server on the data directory of this name. */
  async start(
    directory: string,
    settings: Partial<AgentConfig> = {},
    options: AgentOptions = {},
  ): Promise<Agent> {
    const listen = { rpcPort: 0, bindAddr: "127.0.0.1:0", dataDir: this.path(directory) };
    const archiving = { archive: this.archive, archiveInterval: 10 };
    const agent = await startAgent(
      { ...listen, ...archiving, ...settings },
      { gossipProfile: PROMPT_GOSSIP, ...options },
    );
    this.#agents.push(agent);
    return agent;
  }
}

export async function append(agent: Agent, ...values: readonly string[]): Promise<void> {
  for (const value of values) await agent.commitLog.append({ value: Buffer.from(value) }, {});
}

/** The values in the topic `default`. */
export async function valuesOf(agent: Agent): Promise<string[]> {
  await using client = connect(agent.rpcAddress);
  const values: string[] = [];
  for await (const record of client.records()) values.push(record.text());
  return values;
}

export function untilArchived(agent: Agent): Promise<void> {
  return until(
    () => agent.archiveStatus()?.lagMs === 0 && isAtEnd(agent),
    () => `the archive is behind: ${JSON.stringify(agent.archiveStatus())}`,
  );
}

function isAtEnd(agent: Agent): boolean {
  return agent.archiveStatus()?.archivedIndex === agent.replica.consensus.commitIndex;
}
