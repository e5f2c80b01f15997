/**
 * A *ticket* is a random number that distinguishes the jobs that have used one `jobId`, or one id of a pending record.
 * Together with the hash of that id, it names a job that has no offset yet. Applications store these names in receipts,
 * so their format must not change.
 */
import { decodeReceipt, describeValue, invalid, JOB_ID_HEADER, randomId } from "#base";
import type { EntryId, Random } from "#base";
import { keyOf } from "../delays/stored.ts";
import type { Pending, Terms } from "../delays/stored.ts";
import type { Row } from "./job-row.ts";

export interface JobName {
  readonly key: Uint8Array;
  /** 0 for a pending record that was stored without a ticket. Its name is valid only until it is due. */
  readonly ticket: number;
}

export interface DelayReceipt extends JobName {
  /** For a job without `jobId`: the internal topic and the entry that stored the pending record. */
  readonly origin?: { readonly topicId: number; readonly entry: EntryId };
}

export const TICKET_BYTES = 6;
/** Two positions share a ticket only if their offsets differ by at least this much. */
const POSITION_STEP = 2 ** 34;
const JOB_PREFIX = "job-";
const RECEIPT = /^([\da-f]{32})\.([\da-f]{1,12})(?:\.(\d{1,16})\.(.+))?$/;
const JOB_PENDING_ID = /^job-[\da-f]{32}\.[1-9a-f][\da-f]{0,11}$/;

export function randomTicket(random: Random): number {
  return randomId(random) % 2 ** (8 * TICKET_BYTES) || 1;
}

export function ticketOfToken(callToken: string): number {
  return keyOf(callToken).readUIntLE(0, TICKET_BYTES) || 1;
}

/** The key of a job's row, unless the job is the newest with its `jobId`. */
export function ticketKeyOf({ key, ticket }: JobName): Buffer {
  const mixed = Buffer.from(key);
  mixed.writeUIntLE(ticket, 0, TICKET_BYTES);
  for (let at = 0; at < TICKET_BYTES; at++) mixed[at] = (mixed[at] as number) ^ (key[at] as number);
  return mixed;
}

/** A dead letter tells only its job's position, so the rows that letters lead to take their ticket from that. */
export function ticketOfPosition({ partition, offset }: Pick<Row, "partition" | "offset">): number {
  return ((partition + 1) * POSITION_STEP + offset) % 2 ** (8 * TICKET_BYTES) || 1;
}

export function isKeyedByPosition(row: Row): boolean {
  return row.ticket === ticketOfPosition(row);
}

/** The copy of a row that the job's dead letter leads to. */
export function byPosition(row: Row): Row {
  const ticket = ticketOfPosition(row);
  return { ...row, ticket, holdsId: false, hasToken: false, wasDelayed: false };
}

export function isDelayReceipt(receipt: string): boolean {
  return receipt.includes(".");
}

export function receiptOf({ key, ticket }: JobName): string {
  return `${Buffer.from(key).toString("hex")}.${ticket.toString(16)}`;
}

export function receiptWithOrigin(name: JobName, topicId: number, entryReceipt: string): string {
  return `${receiptOf(name)}.${topicId}.${entryReceipt}`;
}

/** Throws `INVALID_ARGUMENT` if the text is not the receipt of a delayed job. */
export function decodeDelayReceipt(receipt: string): DelayReceipt {
  const [, key, ticket = "", topicId, entry] = RECEIPT.exec(receipt) ?? [];
  if (key === undefined) {
    throw invalid(
      `without an offset, "receipt" must be the unchanged string that a delayed append returned, not ${describeValue(receipt)}`,
    );
  }
  const name = { key: Buffer.from(key, "hex"), ticket: Number.parseInt(ticket, 16) };
  if (entry === undefined) return name;
  return { ...name, origin: { topicId: Number(topicId), entry: decodeReceipt(entry) } };
}

/**
 * The id of the pending record of a job with a `jobId`. It contains the job's name, so that cancelling or replacing the
 * record can free the `jobId` without a read.
 */
export function pendingIdOf(name: JobName): string {
  return JOB_PREFIX + receiptOf(name);
}

/** Reverses `pendingIdOf`; undefined for other ids. */
export function nameInPendingId(id = ""): JobName | undefined {
  return JOB_PENDING_ID.test(id) ? decodeDelayReceipt(id.slice(JOB_PREFIX.length)) : undefined;
}

/** The name of the job whose pending record has this key and these terms. */
export function nameOfPending(key: Uint8Array, { id, ticket = 0 }: Terms): JobName {
  const named = nameInPendingId(id);
  return named?.ticket === ticket ? named : { key, ticket };
}

/** The `jobId` of a pending record. A header that the client has set itself does not count. */
export function jobIdOf({ terms, record }: Pending): string | undefined {
  if (nameInPendingId(terms.id) === undefined) return undefined;
  const value = record.headers?.findLast(({ key }) => key === JOB_ID_HEADER)?.value;
  return value ? Buffer.from(value).toString() : undefined;
}
