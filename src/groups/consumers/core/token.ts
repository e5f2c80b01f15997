/**
 * Encodes and verifies lease tokens. A token contains the lease's lane and offsets, so the leader can apply a result
 * even after the lease has expired.
 *
 * A token ends with a hash of its fields and the group's epoch, which is never sent to workers. The hash detects tokens
 * that were modified or belong to another group. It is not a defence against a client that has permission to lease the
 * records.
 */
import { hashNumbers } from "#base";
import { readNumbers, writeNumbers } from "./token-text.ts";
import type { Group, Lane, Source } from "./state.ts";
import type { LeaseValue } from "./values.ts";

const TOKEN_NUMBERS = 6;

export interface Token extends Pick<LeaseValue, "serial" | "from" | "to"> {
  readonly source: Source;
  readonly key: number;
}

export function tokenOf({ source, key }: Lane, { serial, from, to }: LeaseValue): string {
  const signature = signatureOf({ source, key, serial, from, to });
  return writeNumbers([source.partition + 1, key, serial, from, to - from, signature]);
}

/** Decodes a lease token. Returns undefined if this group did not issue it, or has been reset since. */
export function readToken(group: Group, text: string): Token | undefined {
  const numbers = readNumbers(text);
  if (numbers?.length !== TOKEN_NUMBERS) return undefined;
  const [sourceNumber = 0, key = 0, serial = 0, from = 0, length = 0, signature = 0] = numbers;
  const source = group.sourceAt(sourceNumber - 1);
  if (source === undefined) return undefined;
  const token = { source, key, serial, from, to: from + length };
  if (signatureOf(token) !== signature) return undefined;
  // A lease from before the migration to level 10 may name the lane of its letter's key.
  return source === group.dead ? { ...token, key: -1 - from } : token;
}

function signatureOf({ source, key, serial, from, to }: Token): number {
  const { group, partition, lettersTopicId } = source;
  return hashNumbers([group.epoch, partition, lettersTopicId, key, serial, from, to, group.epoch]);
}
