import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";

import {
  type Agent,
  type AgentConfig,
  type AgentOptions,
  startAgent,
} from "../../src/agent/index.ts";
import { PROMPT_GOSSIP } from "./gossip-profile.ts";
import { until } from "./until.ts";

/** The settings of each server by its position, from 0. */
export type SettingsFor = (at: number) => Partial<AgentConfig>;

export interface ClusterOptions {
  /** For all servers. */
  readonly settings?: Partial<AgentConfig>;
  /** Overrides `settings`. */
  readonly settingsFor?: SettingsFor;
  readonly optionsFor?: (at: number) => AgentOptions;
}

/** A long election timeout, because a busy machine must not cause elections. */
export const PATIENT = { electionTimeoutTicks: 60 } as const;

/**
 * A cluster of servers in this process. `a` forms it, the others join at its gossip address.
 * Everything is removed at the end of the test.
 */
export class TestCluster {
  readonly agents: Agent[] = [];
  readonly folder: string;
  /**
   * Different for each cluster, so that members of an ended cluster cannot join one that reuses its
   * port.
   */
  readonly gossipKey = randomBytes(32).toString("base64");
  readonly #options: ClusterOptions;

  constructor(t: Pick<TestContext, "after">, options: ClusterOptions = {}) {
    this.#options = options;
    this.folder = mkdtempSync(join(tmpdir(), "proglog-cluster-"));
    t.after(async () => {
      await Promise.all(this.agents.map((agent) => agent.close()));
      rmSync(this.folder, { recursive: true });
    });
  }

  /** `a`, `b`, `c` and so on. */
  static nameOf(at: number): string {
    return String.fromCharCode("a".charCodeAt(0) + at);
  }

  /** Starts or restarts a server on free ports, with its own data folder. */
  async start(at: number, settings: Partial<AgentConfig> = {}): Promise<Agent> {
    const { agents, folder } = this;
    const { settings: shared, settingsFor, optionsFor } = this.#options;
    const nodeName = TestCluster.nameOf(at);
    const seeds = agents.filter((_, other) => other !== at).map((agent) => agent.gossipAddress);
    const agent = await startAgent(
      {
        rpcPort: 0,
        httpPort: "auto",
        bindAddr: "127.0.0.1:0",
        nodeName,
        dataDir: join(folder, nodeName),
        scrubBytesPerSecond: 0,
        gossipKey: [this.gossipKey],
        ...(seeds.length > 0 ? { startJoinAddrs: seeds } : { bootstrap: true }),
        ...shared,
        ...settingsFor?.(at),
        ...settings,
      },
      { timing: PATIENT, gossipProfile: PROMPT_GOSSIP, ...optionsFor?.(at) },
    );
    agents[at] = agent;
    return agent;
  }

  /** The leader that can commit entries. */
  get leader(): Agent | undefined {
    return this.agents.find(({ replica }) => replica.isLeading);
  }

  async untilLed(): Promise<Agent> {
    await until(
      () => this.leader !== undefined,
      () => `there is no leader: ${this.#tellAll()}`,
    );
    return this.leader as Agent;
  }

  /** Transfers the leadership. On a busy machine, the leader may give an attempt up. */
  async lead({ replica }: Agent): Promise<void> {
    const isLeading = (): boolean => {
      this.leader?.replica.consensus.transferLeadership(replica.replicaId);
      return replica.isLeading;
    };
    await until(isLeading, () => `the leadership does not move: ${this.#tellAll()}`);
  }

  /** Resolves when every server knows this number of voters and no membership change is running. */
  async untilVoters(count: number): Promise<void> {
    const isSo = ({ replica }: Agent): boolean => {
      const { voters, votersOutgoing, learners } = replica.status.configuration;
      return voters.length === count && votersOutgoing.length === 0 && learners.length === 0;
    };
    await until(
      () => this.agents.every(isSo),
      () => `not all servers know ${count} voters: ${this.#tellAll()}`,
    );
  }

  /** The view of each server, for error messages. */
  #tellAll(): string {
    const all = this.agents.map(({ replica, membership }) => {
      const { role, term, leader, commitIndex, lastIndex, configuration } = replica.status;
      const { voters, votersOutgoing, learners } = configuration;
      const ids = [voters, votersOutgoing, learners].map((part) =>
        part.map(({ name, replicaId }) => `${name}=${replicaId}`).join(","),
      );
      const seen = membership
        .members()
        .map(({ name, status }) => `${name} ${status}`)
        .join(", ");
      return { name: membership.name, role, term, leader, commitIndex, lastIndex, ids, seen };
    });
    return JSON.stringify(all);
  }

  /** Resolves when all servers have the same high watermark. */
  async untilEven(): Promise<void> {
    const marks = (): number[] => this.agents.map(({ commitLog }) => commitLog.highWatermark);
    await until(() => new Set(marks()).size === 1, "the high watermarks differ");
  }
}

/** Starts a cluster with this number of voters. */
export async function startCluster(
  t: Pick<TestContext, "after">,
  count: number,
  options: ClusterOptions = {},
): Promise<TestCluster> {
  const cluster = new TestCluster(t, options);
  for (let at = 0; at < count; at++) await cluster.start(at);
  await cluster.untilVoters(count);
  return cluster;
}

export { until };
