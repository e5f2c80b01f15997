/** Watches a server's reads of records. Some results may differ while a read is running, or after one has failed. */
import { deadTopicOf, HELD_TOPIC } from "../../src/base/index.ts";
import type { Group } from "../../src/groups/consumers/core/index.ts";
import type { Served } from "../queues/server.ts";

interface Reads {
  started: number;
  ended: number;
  failed: number;
}

const watched = new WeakMap<object, Reads>();

/** The reads of a group's topic, dead letters, errors and copies on one server, from the first call on. */
export function readsOf({ topics }: Served, topic: string, group: string): Reads {
  const sum = { started: 0, ended: 0, failed: 0 };
  for (const name of [topic, deadTopicOf({ topic, name: group }), HELD_TOPIC]) {
    for (let partition = 0; partition < (topics.named(name)?.partitionCount ?? 0); partition++) {
      const reader = topics.partition({ topic: name, partition });
      if (reader === undefined) continue;
      const { started, ended, failed } = watched.get(reader) ?? watch(reader);
      sum.started += started;
      sum.ended += ended;
      sum.failed += failed;
    }
  }
  return sum;
}

/** Whether a lane waits to repeat the read of its first record. */
export function hasLaneAside({ sources }: Group): boolean {
  return sources.some(({ lanes }) =>
    [...lanes.values()].some(({ list, lease }) => list === undefined && lease === undefined),
  );
}

function watch(reader: NonNullable<ReturnType<Served["topics"]["partition"]>>): Reads {
  const reads = { started: 0, ended: 0, failed: 0 };
  const read = reader.read.bind(reader);
  watched.set(reader, reads);
  reader.read = (...call) => {
    const reading = read(...call);
    reads.started += 1;
    void reading.catch(() => (reads.failed += 1)).then(() => (reads.ended += 1));
    return reading;
  };
  return reads;
}
