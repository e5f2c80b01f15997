/**
 * The scrub's progress, stored for the next leader. `docs/internals/format.md` describes the bytes.
 *
 * It is only a hint, so it needs no field in `head` and no fencing: if the object is lost or damaged, or a previous
 * leader overwrites it with an earlier state, some objects are read once more.
 */
import { crc32 } from "node:zlib";
import { FieldReader, FieldWriter, getU32, ProglogError } from "#base";
import type { Catalog } from "../catalog/catalog.ts";
import { bodyOf, bytesOf } from "../stores/body.ts";
import { PROBE_PREFIX } from "../stores/conditions.ts";
import { isFrozen } from "../stores/object-store.ts";
import * as limits from "./limits.ts";

/** No release treats an object with this prefix as part of the archive. */
export const PROGRESS_KEY: string = `${PROBE_PREFIX}scrub`;

const MAGIC = 0x53414c50; // "PLAS"
const CHECKSUM_BYTES = 4;

/** A round reads the packs and pages in the order of their entries. All ends are the index after an entry. */
export interface ScrubProgress {
  /** When the round began, by the wall clock. */
  begunAtMs: number;
  /** The end of the packs at that time. The next round does not begin before `packsEnd` has reached it. */
  roundEnd: number;
  /** The round has passed the packs and pages up to here. After `roundEnd`, it continues with the new ones. */
  packsEnd: number;
  /** Like `packsEnd`, for the tail. Packs replace tail objects within a day, so no round reads them again. */
  tailEnd: number;
  /** The keys of objects that the scrub has passed, but has not found intact. */
  readonly unproven: Set<string>;
}

export function encodeProgress(archiveId: number, progress: ScrubProgress): Uint8Array {
  const { begunAtMs, roundEnd, packsEnd, tailEnd, unproven } = progress;
  const keys = [...unproven].slice(0, limits.scrubUnprovenMax);
  const fields = new FieldWriter();
  fields.u32(MAGIC);
  for (const number of [archiveId, begunAtMs, roundEnd, packsEnd, tailEnd]) fields.u64(number);
  fields.u32(keys.length);
  for (const key of keys) fields.shortText(key);
  fields.u32(crc32(fields.finishAsView()));
  return fields.finish();
}

export async function storeProgress({ ports }: Catalog, bytes: Uint8Array): Promise<void> {
  const { store, retry, signal } = ports;
  await retry(() => store.put(PROGRESS_KEY, bodyOf(bytes), { signal }));
}

/** Undefined if there is none, or if it is damaged, frozen or that of another archive. */
export async function readProgress({ ports, head }: Catalog): Promise<ScrubProgress | undefined> {
  const object = await ports.store
    .get(PROGRESS_KEY, { signal: ports.signal })
    .catch((error: unknown) => {
      if (!isFrozen(error)) throw error;
      return undefined;
    });
  const bytes = object && (await bytesOf(object, limits.scrubProgressBytesMax));
  if (bytes === undefined || bytes.length < 2 * CHECKSUM_BYTES) return undefined;
  const content = bytes.subarray(0, -CHECKSUM_BYTES);
  if (crc32(content) !== getU32(bytes, content.length)) return undefined;
  const malformed = (why: string): ProglogError =>
    new ProglogError("DATA_LOSS", `${PROGRESS_KEY} in ${ports.store.location} ${why}: delete it`);
  const fields = new FieldReader(content, malformed);
  if (fields.u32() !== MAGIC || fields.u64() !== head.archiveId) return undefined;
  return {
    begunAtMs: fields.u64(),
    roundEnd: fields.u64(),
    packsEnd: fields.u64(),
    tailEnd: fields.u64(),
    unproven: new Set(Array.from({ length: fields.u32() }, () => fields.shortText())),
  };
}
