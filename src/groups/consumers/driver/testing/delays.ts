/** Test helpers that schedule delayed records on a `Rig` and wait for their release. */
import { delayedTopicOf } from "#base";
import type { ScheduleChange, ScheduleResult } from "#base";
import { findPartition } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { ConsumersOptions } from "../options.ts";
import { bytes, type Rig, textOf } from "./rig.ts";

export const SMALL: Partial<ConsumersOptions> = {
  delayLimits: { positionsMax: 0, positionsMin: 4, markersMax: 8 },
};

export function later(value: string, fields: ScheduleChange): ScheduleChange {
  return { record: { value: bytes(value) }, ...fields };
}

export function send(
  rig: Rig,
  changes: ScheduleChange[],
  topic = "orders",
  subject = "",
): Promise<ScheduleResult[]> {
  return rig.consumers.schedule({ topic, changes, create: true }, { subject });
}

export async function released(
  rig: Rig,
  count: number,
  topic = "orders",
  partition = 0,
): Promise<string> {
  await rig.until(() => findPartition(rig.topics, { topic, partition }).highWatermark >= count);
  return (await rig.read(topic, partition)).map(({ value }) => textOf(value)).join(" ");
}

export function storeOf({ topics }: Rig): PartitionReader {
  return findPartition(topics, {
    topic: delayedTopicOf(topics.named("orders")?.id ?? 0),
    partition: 0,
  });
}
