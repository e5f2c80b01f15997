import { DEFAULT_TARGET, type TopicPartition } from "../../src/base/index.ts";
import { reclaim } from "../archive/load.ts";
import { DIRECTORY } from "../replica/machine.ts";
import { nameOf, survivorsOf, TOPICS } from "./ledger.ts";
import type { Served, Server } from "./server.ts";
import type { Stage } from "./stage.ts";
import { MIXED, TARGETS } from "./writers.ts";

const VALUES = /<v\d+>/g;
const RECLAIM_TIMEOUT_MS = 10_000;

/** Everything that changes the log besides the writers and the compactor. */
export class Operator {
  readonly #stage: Stage;
  #changes = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  start(): void {
    const stage = this.#stage;
    const { erasures, removals, settingChanges, reclaims } = stage.mixture;
    stage.every(erasures, () => void this.erase(stage.pick(...TARGETS)));
    stage.every(removals, () => void this.remove());
    stage.every(settingChanges, () => void this.changeSettings(stage.pick(...TARGETS)));
    stage.every(reclaims, () => void this.reclaim(stage.anyServer));
    stage.every(reclaims / 2, () => void this.moveLogStart());
  }

  /** Resolves with true when all topics exist. */
  async createTopics({ replica }: Served): Promise<true> {
    const { dirtyBytes, lagMsMin, waitMs, deleteRetentionMs } = this.#stage.mixture;
    const settings = {
      "segment.bytes": String(dirtyBytes),
      "min.compaction.lag.ms": String(lagMsMin),
      "max.compaction.lag.ms": String(lagMsMin + waitMs),
      "delete.retention.ms": String(deleteRetentionMs),
    };
    const shapes = [
      [TOPICS.state, 1, { "cleanup.policy": "compact", "delete.when.empty": "true" }],
      [TOPICS.mixed, 2, { "cleanup.policy": "compact,delete", "retention.ms": "6000" }],
      [TOPICS.former, 1, { "cleanup.policy": "compact" }],
    ] as const;
    for (const [name, partitions, own] of shapes) {
      if (replica.topicTable.named(name) !== undefined) continue;
      await replica.appends.changeTopic({
        kind: "create",
        name,
        partitions,
        settings: { ...settings, ...own },
      });
    }
    const asReleased = { "compaction.enabled": "" };
    await replica.appends.changeTopic({ kind: "set", name: TOPICS.former, settings: asReleased });
    return true;
  }

  /** Mostly a record that readers still get; otherwise any, which may be in former copies only. */
  erase(of: TopicPartition): Promise<unknown> {
    const stage = this.#stage;
    const known = stage.ledger.named(of);
    const records = stage.chance(0.6) ? survivorsOf(known) : known.records;
    const from = records[stage.below(Math.max(1, records.length))]?.offset ?? 0;
    const to = from + stage.pick(1, 1, 4);
    return stage.atLeader(({ replica }) => replica.eraser.eraseRecords(of, { from, to }));
  }

  /** Within the copy or behind it. */
  remove(): Promise<unknown> {
    const stage = this.#stage;
    const { lowestOffset, records } = stage.ledger.named(MIXED);
    const offset = lowestOffset + stage.below(records.length - lowestOffset + 1);
    return stage.atLeader(({ replica }) => replica.retention.removeBefore(MIXED, offset));
  }

  changeSettings({ topic: name }: TopicPartition): Promise<unknown> {
    const settings = { "flush.ms": String(++this.#changes) };
    return this.#stage.atLeader(({ replica }) =>
      replica.appends.changeTopic({ kind: "set", name, settings }),
    );
  }

  /** Deletes the segments that no topic needs, sooner than retention would. */
  moveLogStart(): Promise<unknown> {
    return this.#stage.atLeader(async ({ replica, log, consumers }) => {
      await Promise.all([consumers.rewrite(), replica.appends.append({ value: Buffer.from("x") })]);
      if (this.#stage.mixture.keepsDefault === true) return;
      await log.retention.topics.findFirstNeededIndex();
      await replica.retention.removeBefore(
        DEFAULT_TARGET,
        replica.partitions.default.highWatermark,
      );
    });
  }

  /** L6. Resolves with true if the server has no pending erasure afterwards. */
  reclaim(server: Server, timeoutMs: number = RECLAIM_TIMEOUT_MS): Promise<true | undefined> {
    const work = async ({ replica, log }: Served): Promise<true | undefined> => {
      const index = replica.consensus.commitIndex;
      await reclaim(log, server.machine);
      if (log.retention.reclaimStatus.pendingErasures > 0 || log.repairs.damage.length > 0) {
        return undefined;
      }
      this.#searchFiles(server, index);
      return true;
    };
    return this.#stage.ask(server, work, timeoutMs);
  }

  #searchFiles({ machine }: Server, index: number): void {
    const stage = this.#stage;
    stage.follow();
    const erased = new Map<string | undefined, string>();
    for (const of of stage.ledger.partitions) {
      for (const { value, offset, erasedIndex } of of.records) {
        if (erasedIndex <= index) {
          erased.set(value?.match(VALUES)?.[0], `${offset} of ${nameOf(of)}`);
        }
      }
    }
    if (erased.size === 0) return;
    stage.count("searchesOfFiles");
    const { medium } = machine.disk;
    // The log forgets erasures before its start, and deletes the segments there in steps.
    const names = medium.names(DIRECTORY);
    const firstIndexOf = (name: string): number => Number.parseInt(name, 10);
    const startIndex = machine.log?.control.logStart.index ?? 0;
    const front = Math.max(0, ...names.map(firstIndexOf).filter((first) => first <= startIndex));
    for (const name of names.filter((each) => !(firstIndexOf(each) < front))) {
      const text = Buffer.from(medium.bytes(`${DIRECTORY}/${name}`)).toString("latin1");
      const found = text.match(VALUES)?.find((value) => erased.has(value));
      if (found === undefined) continue;
      const what = `${name} of ${machine.name} has ${found}`;
      stage.report("L6", `${what}, the erased record ${erased.get(found)}, after reclaim()`);
    }
  }
}
