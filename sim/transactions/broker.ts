import {
  GROUPS_TOPIC,
  ProglogError,
  silentCallObserver,
  silentObserver,
} from "../../src/base/index.ts";
import { Coordinator } from "../../src/groups/kafka/driver/index.ts";
import { KafkaServer } from "../../src/protocols/kafka/index.ts";
import { KafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { ClusterLog, type Replica } from "../../src/cluster/replica/index.ts";
import { Meter } from "../../src/server/service/memory/meter.ts";
import type { Companion, ReplicaMachine } from "../replica/machine.ts";

/** More than all requests of a run need. The default depends on the machine. */
const MEMORY_BYTES = 1 << 30;

/** What one life of a process serves. */
export interface Served {
  readonly replica: Replica;
  readonly topics: ClusterLog;
  readonly coordinator: Coordinator;
  readonly server: KafkaServer;
}

/** Kafka's port and the coordinator of groups above a replica. Nothing is forwarded. */
export class Broker implements Companion {
  readonly machine: ReplicaMachine;
  #served: Served | undefined;

  constructor(machine: ReplicaMachine) {
    this.machine = machine;
  }

  get served(): Served | undefined {
    return this.#served?.replica === this.machine.replica ? this.#served : undefined;
  }

  opened(): void {
    this.#served = undefined;
  }

  started(replica: Replica): void {
    const { name, process } = this.machine;
    const { clock } = process;
    const observer = silentObserver;
    const topics = new ClusterLog(replica, {
      ask: () => Promise.reject(replica.appends.notLeader()),
      gate: { enter: () => undefined, leave: () => undefined },
      clock,
      random: this.machine.random,
      schedule: (task) => void clock.after(0, task),
    });
    // These clients change no topics, and no consumers have names.
    const control = {} as never;
    const consumers = { table: { names: [], topicsOf: () => [] } } as never;
    const coordinator = new Coordinator({
      topics,
      transactions: topics.transactions,
      consumers,
      deleteBefore: (offset) =>
        replica.retention.removeBefore({ topic: GROUPS_TOPIC, partition: 0 }, offset),
      onLeaderChange: (listener) => replica.onChange(listener),
      initialDelayMs: 0,
      clock,
      observer,
    });
    const server = new KafkaServer({
      topics,
      transactions: topics.transactions,
      name,
      addressOf: (host) => ({ host, port: 9092 }),
      control,
      coordinator,
      timeoutsMs: { sessionMin: 6_000, sessionMax: 1_800_000, transactionMax: 900_000 },
      createsTopics: false,
      newTopics: { partitions: 1, settings: {} },
      gate: undefined,
      authentication: undefined,
      observer,
      calls: silentCallObserver,
      memory: new KafkaMemory(new Meter({ bytesMax: MEMORY_BYTES })),
      // The default defers requests after 5 ms of real time, so a seed would not repeat its run.
      steps: { tryTake: () => true, defer: (_subject, step) => step() },
    });
    this.#served = { replica, topics, coordinator, server };
  }

  stopping(): void {
    this.#served?.coordinator.close();
    this.#served = undefined;
  }

  /** Calls the server without a connection. Any `ProglogError` is an allowed answer. */
  ask(call: (served: Served) => Promise<unknown>): void {
    this.machine.run(() => {
      const { served } = this;
      if (served === undefined) return;
      call(served).catch((error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
      });
    }, true);
  }
}
