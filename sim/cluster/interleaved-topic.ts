import type { Replica } from "../../src/cluster/replica/index.ts";
import { checkDrain, type Violation } from "../checkers/index.ts";
import type { Clients, Guests, Play } from "../harness/index.ts";
import { DEFAULT_MINUTES, type RunOptions } from "../outcome.ts";
import { drainPartition } from "../replica/drain-partition.ts";
import type { Fleet } from "./fleet.ts";
import type { Host } from "./host.ts";

const TOPIC = "interleaved";
const PARTITIONS = 4;
const BURSTS_PER_MINUTE = 20;
const ROUNDS_PER_BURST = 5;
/** The records must be a large part of a segment that is not tiny. */
const VALUE_BYTES = 400;

/** Gives whole servers segments that are worth sorting. A short storm needs its few segments for the other traffic. */
export function addInterleavedTopic(
  options: RunOptions,
  clients: Clients<Host>,
  fleet: Fleet,
): void {
  if (options.minutes >= DEFAULT_MINUTES) {
    clients.guests = new InterleavedTopic(clients, fleet);
  }
}

/** Appends small records to the partitions of one topic in turn. */
class InterleavedTopic implements Guests {
  readonly #fleet: Fleet;
  /** The acknowledged values of each partition, by offset. */
  readonly #values = Array.from({ length: PARTITIONS }, () => new Map<number, string>());
  readonly #busy = new WeakSet<Replica>();
  #appends = 0;

  constructor(clients: Clients<Host>, fleet: Fleet) {
    this.#fleet = fleet;
    clients.repeat(BURSTS_PER_MINUTE, () =>
      clients.ask(
        (_, host) => this.#burstUnlessBusy(host),
        () => undefined,
        1,
      ),
    );
  }

  get acknowledged(): number {
    return this.#values.reduce((sum, { size }) => sum + size, 0);
  }

  /** Overlapping bursts would roll the small segments so often that a slow disk does little else. */
  async #burstUnlessBusy({ replica }: Host): Promise<void> {
    if (replica === undefined || this.#busy.has(replica)) return;
    this.#busy.add(replica);
    await this.#burst(replica).finally(() => this.#busy.delete(replica));
  }

  async #burst(replica: Replica): Promise<void> {
    if (replica.topicTable.named(TOPIC) === undefined) {
      await replica.appends.changeTopic({ kind: "create", name: TOPIC, partitions: PARTITIONS });
    }
    for (let round = 0; round < ROUNDS_PER_BURST; round++) {
      const appends = this.#values.map(async (values, partition) => {
        const value = `i${++this.#appends}`.padEnd(this.#fleet.swarm.tiny ? 0 : VALUE_BYTES, ".");
        const to = { topic: TOPIC, partition };
        const { baseOffset } = await replica.appends.append({ value: Buffer.from(value) }, { to });
        if (values.has(baseOffset)) {
          this.#fleet.report(
            "D1",
            `offset ${baseOffset} of ${TOPIC}/${partition} was acknowledged twice`,
          );
        }
        values.set(baseOffset, value);
      });
      await Promise.all(appends);
    }
  }

  async judge(play: Play): Promise<readonly Violation[]> {
    if (this.acknowledged === 0) return [];
    const violations: Violation[] = [];
    for (const [partition, values] of this.#values.entries()) {
      const holdings = await drainPartition(play, this.#fleet.members(), {
        topic: TOPIC,
        partition,
      });
      if (holdings === undefined) {
        return [{ rule: "I11", message: `the topic "${TOPIC}" cannot be read completely` }];
      }
      violations.push(...checkDrain(holdings, holdings[0]?.values.length ?? 0, values));
    }
    return violations;
  }
}
