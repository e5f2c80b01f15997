/**
 * A stored member of a modern group, little-endian (`FieldWriter`):
 *
 *     member      instance id, rack id and assignor, each text or null · client id text ·
 *                 client host text · rebalance timeout u32 · pattern text · names · matched names ·
 *                 epoch i32 · previous epoch i32 · assigned partitions · partitions to revoke
 *     names       count u32, then texts
 *     partitions  count u32, then for each: topic id u64 · partition u32 · epoch of its assignment i32
 */
import { FieldWriter } from "#base";
import type { FieldReader } from "#base";
import { list, storedReader } from "../stored-reader.ts";
import { keyOf, type PartitionKey, partitionOf } from "./partitions.ts";

export const STORED_PARTITION_BYTES = 16;

/** The settings that a member has sent in its heartbeats. */
export interface MemberSettings {
  readonly instanceId: string | null;
  readonly rackId: string | null;
  readonly assignor: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly rebalanceTimeoutMs: number;
  /** The subscription pattern; empty if the member has none. */
  readonly pattern: string;
  readonly names: readonly string[];
  /** The topics that match the pattern, and that the member may consume. */
  readonly matched: readonly string[];
}

export interface MemberState {
  settings: MemberSettings;
  epoch: number;
  /**
   * The epoch that the client reported when `epoch` was last raised. If the responses with the new epoch were lost, the
   * client still sends this one.
   */
  previousEpoch: number;
  /** The assigned partitions, each with the epoch in which it was assigned. */
  readonly assigned: Map<PartitionKey, number>;
  /** Partitions that are no longer assigned, but whose revocation the member has not confirmed yet. */
  readonly revoking: Map<PartitionKey, number>;
}

export function encodeMember(member: MemberState): Uint8Array {
  const { settings } = member;
  const writer = new FieldWriter();
  writer.text(settings.instanceId);
  writer.text(settings.rackId);
  writer.text(settings.assignor);
  writer.text(settings.clientId);
  writer.text(settings.clientHost);
  writer.u32(settings.rebalanceTimeoutMs);
  writer.text(settings.pattern);
  for (const names of [settings.names, settings.matched]) {
    writer.u32(names.length);
    for (const name of names) writer.text(name);
  }
  writer.u32(member.epoch);
  writer.u32(member.previousEpoch);
  for (const partitions of [member.assigned, member.revoking]) {
    writer.u32(partitions.size);
    for (const [key, epoch] of partitions) {
      const { topicId, partition } = partitionOf(key);
      writer.u64(topicId);
      writer.u32(partition);
      writer.u32(epoch);
    }
  }
  return writer.finish();
}

/** Throws `UNSUPPORTED_FORMAT` if the bytes are malformed. */
export function decodeMember(bytes: Uint8Array): MemberState {
  const reader = storedReader(bytes, "a stored member of a consumer group");
  const member = {
    settings: {
      instanceId: reader.nullableText(),
      rackId: reader.nullableText(),
      assignor: reader.nullableText(),
      clientId: reader.text(),
      clientHost: reader.text(),
      rebalanceTimeoutMs: reader.u32(),
      pattern: reader.text(),
      names: list(reader, () => reader.text()),
      matched: list(reader, () => reader.text()),
    },
    epoch: reader.i32(),
    previousEpoch: reader.i32(),
    assigned: new Map(list(reader, readPartition)),
    revoking: new Map(list(reader, readPartition)),
  };
  reader.end();
  return member;
}

function readPartition(reader: FieldReader): [PartitionKey, number] {
  return [keyOf(reader.u64(), reader.u32()), reader.i32()];
}
