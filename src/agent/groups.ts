/** Assembles both kinds of groups: those of consumers, and those of Kafka's clients. */
import { CONSUMERS_TOPIC, systemClock } from "../base/index.ts";
import type { Observer } from "../base/index.ts";
import { Consumers } from "../consumers/index.ts";
import { GroupService } from "../coordinator/index.ts";
import { decodeAssignment } from "../kafka/index.ts";
import type { Topics, Transactions, WorkControl } from "../service/index.ts";
import type { Cluster } from "./cluster/cluster.ts";
import type { AgentConfig } from "./config/settings.ts";
import { WorkRouter } from "./work/work-router.ts";

export interface AgentGroups {
  readonly groups: GroupService;
  /** Answers the workers of this server, whichever server leads. */
  readonly work: WorkControl;
  /** See `TotalRetentionOptions.rewriteGroups`. */
  readonly rewrite: (topic: string) => Promise<boolean>;
  /** Call it after the ports are drained, so that the last results of workers are committed. */
  readonly close: () => Promise<void>;
}

export function startGroups(
  config: Pick<AgentConfig, "kafkaGroupDelay">,
  cluster: Cluster,
  topics: Topics & { readonly transactions: Transactions },
  observer: Observer,
): AgentGroups {
  const { replica, links, control, appendDrain } = cluster;
  const clock = systemClock;
  const onLeaderChange = (listener: () => void): (() => void) => replica.onChange(listener);
  const consumers = new Consumers({
    topics,
    deleteBefore: (offset) =>
      replica.removeBefore({ topic: CONSUMERS_TOPIC, partition: 0 }, offset),
    onLeaderChange,
    isKafkaGroup: (name) => groups.isKafkaGroup(name),
    clock,
    observer,
  });
  const groups: GroupService = new GroupService({
    topics,
    transactions: topics.transactions,
    consumers,
    control,
    onLeaderChange,
    initialDelayMs: config.kafkaGroupDelay,
    decodeAssignment,
    clock,
    observer,
  });
  cluster.manageGroups(groups.admin);
  const work = new WorkRouter({
    replica,
    topics,
    calls: links.calls,
    consumers,
    appendDrain,
    olderServers: (level) => links.below(level),
    clock,
  });
  return {
    groups,
    work,
    rewrite: (topic) => (topic === CONSUMERS_TOPIC ? consumers.rewrite() : groups.rewrite()),
    close: () => {
      work.close();
      consumers.close();
      return Promise.resolve();
    },
  };
}
