import { ProglogError, silentObserver } from "../../src/base/index.ts";
import { Consumers } from "../../src/groups/consumers/driver/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import {
  ClusterLog,
  type CompactionOptions,
  type Replica,
} from "../../src/cluster/replica/index.ts";
import { Meter } from "../../src/server/service/memory/meter.ts";
import { Tails } from "../../src/server/service/tails/tails.ts";
import type { Companion, ReplicaMachine } from "../replica/machine.ts";
import type { Mixture } from "./mixture.ts";

/** What one life of a process serves. */
export interface Served {
  readonly replica: Replica;
  readonly log: Log;
  readonly topics: ClusterLog;
  readonly tails: Tails;
  readonly consumers: Consumers;
}

/** The streams and the consumers above a replica. Nothing is forwarded. */
export class Server implements Companion {
  readonly machine: ReplicaMachine;
  readonly compaction: CompactionOptions;
  /** Evicts segments; undefined in runs without tiering. */
  readonly tier: Companion | undefined;
  readonly #mixture: Mixture;
  /** The ends of the calls that have no answer yet. */
  readonly #calls = new Set<(error: ProglogError) => void>();
  #served: Served | undefined;

  constructor(machine: ReplicaMachine, mixture: Mixture, tier?: Companion) {
    this.tier = tier;
    this.machine = machine;
    this.#mixture = mixture;
    this.compaction = { limits: mixture.limits };
  }

  get served(): Served | undefined {
    return this.#served?.replica === this.machine.replica ? this.#served : undefined;
  }

  opened(log: Log): Promise<void> | void {
    this.#served = undefined;
    for (const end of [...this.#calls]) end(connectionEnded());
    return this.tier?.opened(log);
  }

  started(replica: Replica): void {
    const { process, random, log } = this.machine;
    const { clock } = process;
    const schedule = (task: () => void): void => void clock.after(0, task);
    replica.forgetter.crowdedRanges =
      this.#mixture.crowdedRanges ?? replica.forgetter.crowdedRanges;
    const topics = new ClusterLog(replica, {
      ask: () => Promise.reject(replica.appends.notLeader()),
      gate: { enter: () => undefined, leave: () => undefined },
      // As in `ClusterReadiness`: a damaged entry may have switched to a compacted copy, or erased a record.
      readRejection: () =>
        replica.repair.lacksTopics
          ? new ProglogError("UNAVAILABLE", "the server is repairing damaged entries")
          : undefined,
      clock,
      random,
      schedule,
    });
    const consumers = new Consumers({
      topics,
      deleteBefore: (offset, topic) =>
        replica.retention.removeBefore({ topic, partition: 0 }, offset),
      changeTopic: (change) => replica.appends.changeTopic({ ...change, isOfServer: true }),
      mayProduce: () => true,
      onLeaderChange: (listener) => replica.onChange(listener),
      isKafkaGroup: () => Promise.resolve(false),
      clock,
      observer: silentObserver,
      random,
      schedule,
      meter: new Meter({ clock }),
      laneLimits: this.#mixture.laneLimits,
    });
    const tails = new Tails(topics, { clock, schedule });
    this.#served = { replica, log: log as Log, topics, tails, consumers };
    this.tier?.started(replica);
  }

  stopping(): Promise<void> | void {
    this.#served?.tails.close(connectionEnded());
    this.#served?.consumers.close();
    this.#served = undefined;
    return this.tier?.stopping();
  }

  /** Calls the server. If its process ends, the call is rejected at the next start. */
  call<T>(work: (served: Served) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (!this.machine.isUp) throw connectionEnded();
      const end = (error: Error): void => {
        this.#calls.delete(end);
        reject(error);
      };
      this.#calls.add(end);
      this.machine.run(() => {
        const { served } = this;
        (async () => (served ? work(served) : Promise.reject(connectionEnded())))().then(
          (value) => {
            this.#calls.delete(end);
            resolve(value);
          },
          end,
        );
      }, true);
    });
  }
}

function connectionEnded(): ProglogError {
  return new ProglogError("UNAVAILABLE", "the connection has ended");
}
