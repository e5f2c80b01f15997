/** The topics whose records are followed one by one, and what their clients have done. */
import { deadTopicOf, type JobPosition } from "../../src/base/index.ts";

/** Stage one of a pipeline. Each job has one output with the same id in `PARCELS`. */
export const ORDERS = "orders";
export const PARCELS = "parcels";
/** Independent of the pipeline. Kafka groups read it too. */
export const MAILS = "mails";
export const JOB_TOPICS = [ORDERS, PARCELS, MAILS] as const;
export type JobTopic = (typeof JOB_TOPICS)[number];

export const GROUP_OF = { orders: "packer", parcels: "shipper", mails: "sender" } as const;
export const DEAD_ORDERS: string = deadTopicOf({ topic: ORDERS, name: GROUP_OF.orders });

export interface AcknowledgedJob {
  readonly topic: JobTopic;
  readonly id: number;
  readonly position: JobPosition;
}

/** A Kafka group reads `MAILS`, and has committed no offset, after each entry from `fromIndex` to `toIndex`. */
export interface Assignment {
  readonly group: string;
  readonly fromIndex: number;
  toIndex: number;
}

/** A command counts from the moment it is sent, because it can succeed without a response. */
export class ClientHistory {
  readonly acknowledged: AcknowledgedJob[] = [];
  /** The jobs whose handlers have succeeded, by `jobName`. An order needs its committed output instead. */
  readonly handled: Set<string> = new Set();
  /** For each partition of `ORDERS`, the highest offset of a `delete-before`. */
  readonly deletedBefore: Map<number, number> = new Map();
  /** Offsets in `DEAD_ORDERS`. */
  readonly discarded: Set<number> = new Set();
  readonly assignments: Assignment[] = [];
}

export function jobName(topic: string, id: number): string {
  return `job ${id} of ${topic}`;
}

export function valueOf(id: number, paddingBytes = 0): Uint8Array {
  const value = Buffer.alloc(4 + paddingBytes);
  value.writeUInt32BE(id);
  return value;
}

export function idOf(value: Uint8Array | null): number {
  return Buffer.from(value?.subarray(0, 4) ?? []).readUInt32BE();
}
