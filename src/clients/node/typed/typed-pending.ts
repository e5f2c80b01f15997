import { ProglogError, readError, type ValueReader, withFields } from "#base";
import { isTemporary, type PendingRecord } from "#clients/core";
import type { Codec } from "./codec.ts";

/** A pending record of a typed topic. As in reads, an invalid value is returned, not thrown. */
export type TypedPending<T> = Omit<PendingRecord, "value" | keyof ValueReader> &
  (
    | { readonly isValid: true; readonly value: T }
    | { readonly isValid: false; readonly bytes: Uint8Array | null; readonly error: ProglogError }
  );

export async function typedPending<T>(
  codec: Codec<never, T>,
  record: PendingRecord | undefined,
): Promise<TypedPending<T> | undefined> {
  if (record === undefined) return undefined;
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
