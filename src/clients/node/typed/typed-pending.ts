import { ProglogError, readError, type ValueReader, withFields } from "#base";
import { isTemporary, type JobRecord, type PendingRecord } from "#clients/core";
import type { Codec } from "./codec.ts";

type Decoded<T> =
  | { readonly isValid: true; readonly value: T }
  | { readonly isValid: false; readonly bytes: Uint8Array | null; readonly error: ProglogError };

/** A pending record of a typed topic. As in reads, an invalid value is returned, not thrown. */
export type TypedPending<T> = Omit<PendingRecord, "value" | keyof ValueReader> & Decoded<T>;

/** The record of a listed job in a typed topic. As in reads, an invalid value is returned, not thrown. */
export type TypedJobRecord<T> = Omit<JobRecord, "value" | keyof ValueReader> & Decoded<T>;

export async function decoded<R extends Pick<JobRecord, "value">, T>(
  codec: Codec<never, T>,
  record: R,
): Promise<Omit<R, "value"> & Decoded<T>> {
  const { value: bytes, ...rest } = record;
  try {
    if (bytes === null) throw new Error("the record has no value");
    return withFields(rest, { isValid: true as const, value: await codec.decode(bytes) });
  } catch (cause) {
    const { message } = ProglogError.from(cause);
    if (isTemporary(cause)) throw readError(new ProglogError("UNAVAILABLE", message, { cause }));
    const error = readError(new ProglogError("INVALID_ARGUMENT", message, { cause }));
    return withFields(rest, { isValid: false as const, bytes, error });
  }
}
