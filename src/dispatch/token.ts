/**
 * The token of a lease. It describes the lease, so that a result can count after the lease has expired.
 * Its last part is a hash with the group's epoch, which workers do not know. That rejects tokens that
 * were changed or belong to another group. It is no defence against a client that may lease the records.
 */
import { hashNumbers } from "./hash.ts";
import type { Group, Lane, Source } from "./state.ts";
import type { LeaseValue } from "./values.ts";

const RADIX = 32;
const TOKEN = /^[0-9a-v]{1,4}\.-?[0-9a-v]{1,11}(?:\.[0-9a-v]{1,11}){4}$/;
/** A number is written in two halves of this size, because the digits of a larger one take long. */
const HALF = RADIX ** 6;

export interface Token extends Pick<LeaseValue, "serial" | "from" | "to"> {
  readonly source: Source;
  readonly key: number;
}

export function tokenOf({ source, key }: Lane, { serial, from, to }: LeaseValue): string {
  const signature = signatureOf({ source, key, serial, from, to });
  const place = `${digits(source.partition + 1)}.${digits(key)}`;
  return `${place}.${digits(serial)}.${digits(from)}.${digits(to - from)}.${digits(signature)}`;
}

/** Undefined unless the group has given this token in its present epoch. */
export function readToken(group: Group, text: string): Token | undefined {
  if (!TOKEN.test(text)) return undefined;
  const numbers = text.split(".").map((part) => parseInt(part, RADIX));
  const [place = 0, key = 0, serial = 0, from = 0, length = 0, signature = 0] = numbers;
  const source = group.sourceAt(place - 1);
  if (source === undefined) return undefined;
  const token = { source, key, serial, from, to: from + length };
  return signatureOf(token) === signature ? token : undefined;
}

function signatureOf({ source, key, serial, from, to }: Token): number {
  const { group, partition, redriveTopicId } = source;
  return hashNumbers([group.epoch, partition, redriveTopicId, key, serial, from, to, group.epoch]);
}

function digits(number: number): string {
  if (number < 0) return `-${digits(-number)}`;
  if (number < HALF) return number.toString(RADIX);
  const low = (number % HALF).toString(RADIX).padStart(6, "0");
  return Math.floor(number / HALF).toString(RADIX) + low;
}
