import { createHash } from "node:crypto";
import { ProglogError } from "../../base/index.ts";
import type { ObjectBody } from "./object-store.ts";
import { throwIfAborted } from "./retry.ts";

/** The body of an object that is in memory. */
export function bodyOf(bytes: Uint8Array): ObjectBody {
  const md5 = createHash("md5").update(bytes).digest();
  return { sizeBytes: bytes.length, md5, chunks: () => [bytes] };
}

export function bodyChanged(key: string): ProglogError {
  return new ProglogError("UNAVAILABLE", `the bytes of ${key} changed while they were stored`);
}

/** The chunks of a body. Throws after the last one if they do not have its size and digest. */
export async function* checkedChunks(
  key: string,
  body: ObjectBody,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  const md5 = createHash("md5");
  let sizeBytes = 0;
  throwIfAborted(signal);
  for await (const chunk of body.chunks()) {
    sizeBytes += chunk.length;
    if (sizeBytes > body.sizeBytes) throw bodyChanged(key);
    md5.update(chunk);
    yield chunk;
    throwIfAborted(signal);
  }
  if (sizeBytes !== body.sizeBytes || !md5.digest().equals(body.md5)) throw bodyChanged(key);
}
