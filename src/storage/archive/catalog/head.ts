/**
 * Encodes and decodes `head`, the root object of an archive's catalog. Unlike packs, pages and tail objects, `head` is
 * overwritten when the archive changes. `docs/internals/format.md` describes its binary format.
 */
import { crc32 } from "node:zlib";
import {
  assert,
  concatBytes,
  FieldReader,
  FieldWriter,
  getU32,
  getU64,
  ProglogError,
  putU32,
  putU64,
  unsupportedFormat,
} from "#base";
import { checkFeatureLevel } from "#storage/log";
import type { KnownErasure } from "#storage/log";
import * as limits from "../limits.ts";
import { decodeRow, encodeRow } from "../packs/row.ts";
import type { Row, RowName } from "../packs/row.ts";
import { rebuildSteps } from "../stores/advice.ts";
import type { NamedStore } from "../stores/advice.ts";
import { bytesOf } from "../stores/body.ts";
import type { CallOptions, ReadableStore } from "../stores/object-store.ts";

export const HEAD_KEY = "head";

/**
 * The placeholder owner in a `head` that was rebuilt. The first cluster to claim the archive becomes the owner,
 * provided that its log contains the archive's last entry.
 */
export const NO_OWNER = "";

export type ArchiveKind = "backup" | "continuous";

/**
 * The fields at the start of `head`. Servers poll them often, so they have a separate checksum and can be read without
 * downloading the rest of `head`.
 */
export interface HeadSummary {
  /** A random id that distinguishes this archive from an earlier one in the same location. */
  readonly archiveId: number;
  /**
   * A random value that changes with each write of `head`. If the response to a write is lost, the writer reads this
   * value back to find out whether the write took effect.
   */
  readonly token: number;
  /** A fencing token that increases whenever a writer claims the archive. Only that writer may make changes. */
  readonly epoch: number;
  /** The index after the last pack; 0 if there is none. */
  readonly packsEnd: number;
  /** The feature level of the last pack. */
  readonly featureLevel: number;
  readonly kind: ArchiveKind;
  /** The id of the cluster that owns the archive, or `NO_OWNER`. */
  readonly owner: string;
  /**
   * The short id of the first owner, once the archive has been taken over. A restore needs it for the log's lineage,
   * because no entry names the cluster that created the log. Heads written by releases up to 0.7.0 lack it.
   */
  readonly firstOwner?: string | undefined;
  /**
   * Whether the archive may hold the only copy of some entries, because servers may have evicted them from their disks.
   */
  readonly isOnlyCopy: boolean;
  /**
   * Whether the archive is protected from automatic take-over by a starting server. The starting server must then first
   * probe whether the owner is still running (see `presence.ts`). An owner sets this flag if it runs without
   * `archive-restore`.
   */
  readonly isReserved: boolean;
}

export interface Head extends HeadSummary {
  /**
   * The log's commit index when a writer last claimed the archive. Until the archive reaches this index, that writer's
   * backup or upload counts as unfinished.
   */
  readonly goalIndex: number;
  /**
   * Whether the initial upload of the log was still unfinished at the last claim. The initial upload is finished once
   * the archive first reaches `goalIndex`.
   */
  readonly isFirstUpload: boolean;
  /**
   * All packs that end at or before this log index have been read back from the store and verified. Always 0 if
   * `isOnlyCopy` is false.
   */
  readonly verifiedEnd: number;
  /**
   * The missing or damaged packs, each identified by its first log index. Servers must not evict the entries of these
   * packs from their disks. Used only if `isOnlyCopy` is set.
   */
  readonly lostPacks: readonly number[];
  /**
   * The catalog has one row per pack. Older rows are in separate page objects, linked here. The newest are in `rows`.
   */
  readonly pages: readonly PageLink[];
  readonly rows: readonly Row[];
  /**
   * The writer epochs whose tail objects are part of the archive, oldest first. Readers ignore a tail object that was
   * uploaded in any other epoch.
   */
  readonly tails: readonly TailEpoch[];
  /** The pending erasures. Packs may still contain the records that they erase. */
  readonly erasures: readonly KnownErasure[];
}

export interface PageLink extends RowName {
  /** The index of the first entry in the page's first pack. */
  readonly firstIndex: number;
  readonly rowCount: number;
  /** CRC-32 of the page. */
  readonly checksum: number;
}

export interface TailEpoch {
  readonly epoch: number;
  /** The index after the epoch's last valid entry; `Infinity` until the next claim closes the epoch. */
  readonly end: number;
}

export interface StoredHead {
  readonly head: Head;
  /** The store's version of the object, which `swap` takes as its condition. */
  readonly version: string;
}

/**
 * Whether the archive is still missing entries that were already committed when it was last claimed. `nextIndex` is the
 * index after the last archived entry.
 */
export function isUnfinished({ goalIndex }: Head, nextIndex: number): boolean {
  return Math.max(0, nextIndex - 1) < goalIndex;
}

/**
 * Whether the archive is an incomplete copy of the log. That is the case if the last backup was interrupted, or if the
 * initial upload has not finished. The newest archived entry can then be arbitrarily old.
 *
 * A continuous archive counts as complete once it has caught up for the first time. Later lag is ignored, because the
 * archive lags after every append.
 */
export function isIncomplete(head: Head, nextIndex: number): boolean {
  return isUnfinished(head, nextIndex) && (head.kind === "backup" || head.isFirstUpload);
}

const MAGIC = 0x48414c50; // "PLAH"
const VERSION = 1;
const ONLY_COPY_VERSION = 2;
const VERSIONS = [VERSION, ONLY_COPY_VERSION];
const KINDS = ["backup", "continuous"] as const;
const SUMMARY_BYTES = 96;
const AT = {
  summaryChecksum: 4,
  version: 8,
  restChecksum: 12,
  archiveId: 16,
  token: 24,
  epoch: 32,
  packsEnd: 40,
  featureLevel: 48,
  kind: 52,
  ownerLength: 53,
  isFirstUpload: 54,
  isReserved: 55,
  owner: 56,
  firstOwner: 88,
} as const;

/** Throws `RESOURCE_EXHAUSTED` if the encoded `head` would be larger than `headBytesMax`. */
export function encodeHead(head: Head): Uint8Array {
  const rest = encodeRest(head);
  const owner = new TextEncoder().encode(head.owner);
  assert(owner.length <= AT.firstOwner - AT.owner, "a cluster id has 32 characters");
  const bytes = new Uint8Array(SUMMARY_BYTES);
  putU32(bytes, 0, MAGIC);
  putU32(bytes, AT.version, head.isOnlyCopy ? ONLY_COPY_VERSION : VERSION);
  putU32(bytes, AT.restChecksum, crc32(rest));
  putU64(bytes, AT.archiveId, head.archiveId);
  putU64(bytes, AT.token, head.token);
  putU64(bytes, AT.epoch, head.epoch);
  putU64(bytes, AT.packsEnd, head.packsEnd);
  putU32(bytes, AT.featureLevel, head.featureLevel);
  bytes[AT.kind] = KINDS.indexOf(head.kind);
  bytes[AT.ownerLength] = owner.length;
  bytes[AT.isFirstUpload] = Number(head.isFirstUpload);
  bytes[AT.isReserved] = Number(head.isReserved);
  bytes.set(owner, AT.owner);
  bytes.set(Buffer.from(head.firstOwner ?? "", "hex"), AT.firstOwner);
  putU32(bytes, AT.summaryChecksum, crc32(bytes.subarray(AT.version)));
  if (SUMMARY_BYTES + rest.length <= limits.headBytesMax) return concatBytes([bytes, rest]);
  throw new ProglogError(
    "RESOURCE_EXHAUSTED",
    `the archive's catalog cannot hold ${head.erasures.length} pending erasures: resolve the error that is preventing archive objects from being rewritten${head.isOnlyCopy ? "" : ", or use a new archive"}`,
  );
}

function encodeRest(head: Head): Uint8Array {
  const { goalIndex, pages, rows, tails, erasures } = head;
  const fields = new FieldWriter();
  const list = <T>(items: readonly T[], write: (item: T) => void): void => {
    fields.u32(items.length);
    for (const item of items) write(item);
  };
  fields.u64(goalIndex);
  list(pages, ({ firstIndex, epoch, serial, rowCount, checksum }) => {
    for (const number of [firstIndex, epoch, serial]) fields.u64(number);
    fields.u32(rowCount);
    fields.u32(checksum);
  });
  list(rows, (row) => fields.bytes(encodeRow(row)));
  list(tails, ({ epoch, end }) => {
    fields.u64(epoch);
    fields.u64(end === Infinity ? 0 : end);
  });
  list(erasures, ({ topicId, partition, from, to, index }) => {
    fields.u64(topicId);
    fields.u32(partition);
    for (const number of [from, to, index]) fields.u64(number);
  });
  if (head.isOnlyCopy) {
    fields.u64(head.verifiedEnd);
    list(head.lostPacks, (index) => fields.u64(index));
  }
  return fields.finishAsView();
}

function damaged(store: NamedStore, why: string): ProglogError {
  return new ProglogError(
    "DATA_LOSS",
    `${HEAD_KEY} in the archive ${store.location} is damaged: it ${why}. To rebuild it, ${rebuildSteps(store, { hasHead: true })}`,
    { details: { key: HEAD_KEY } },
  );
}

function hasSummary(bytes: Uint8Array): boolean {
  if (bytes.length < SUMMARY_BYTES || getU32(bytes, 0) !== MAGIC) return false;
  return getU32(bytes, AT.summaryChecksum) === crc32(bytes.subarray(AT.version, SUMMARY_BYTES));
}

/** Undefined if the bytes are damaged, or of another version. */
export function epochOfHead(bytes: Uint8Array): number | undefined {
  const isKnown = hasSummary(bytes) && VERSIONS.includes(getU32(bytes, AT.version));
  return isKnown ? getU64(bytes, AT.epoch) : undefined;
}

function decodeSummary(bytes: Uint8Array, store: NamedStore): HeadSummary {
  if (bytes.length < SUMMARY_BYTES) throw damaged(store, "is truncated");
  if (!hasSummary(bytes)) throw damaged(store, "has an invalid checksum");
  const version = getU32(bytes, AT.version);
  const kind = KINDS[bytes[AT.kind] as number];
  if (!VERSIONS.includes(version) || kind === undefined) {
    throw unsupportedFormat(
      `the archive ${store.location} uses format version ${version} (kind ${bytes[AT.kind] ?? 0}), which this version of proglog does not support: upgrade proglog`,
    );
  }
  const featureLevel = getU32(bytes, AT.featureLevel);
  checkFeatureLevel(featureLevel);
  const owner = bytes.subarray(AT.owner, AT.owner + (bytes[AT.ownerLength] as number));
  const firstOwner = Buffer.from(bytes.subarray(AT.firstOwner, SUMMARY_BYTES));
  return {
    archiveId: getU64(bytes, AT.archiveId),
    token: getU64(bytes, AT.token),
    epoch: getU64(bytes, AT.epoch),
    packsEnd: getU64(bytes, AT.packsEnd),
    featureLevel,
    kind,
    owner: new TextDecoder().decode(owner),
    ...(firstOwner.some((byte) => byte !== 0) && { firstOwner: firstOwner.toString("hex") }),
    isOnlyCopy: version === ONLY_COPY_VERSION,
    isReserved: bytes[AT.isReserved] === 1,
  };
}

/** Throws `DATA_LOSS` or `UNSUPPORTED_FORMAT`. */
export function decodeHead(bytes: Uint8Array, store: NamedStore): Head {
  const summary = decodeSummary(bytes, store);
  const rest = bytes.subarray(SUMMARY_BYTES);
  if (crc32(rest) !== getU32(bytes, AT.restChecksum)) {
    throw damaged(store, "has an invalid checksum");
  }
  const fields = new FieldReader(rest, (why) => damaged(store, why));
  const list = <T>(read: () => T): T[] => {
    const items: T[] = [];
    for (let left = fields.u32(); left > 0; left--) items.push(read());
    return items;
  };
  const goalIndex = fields.u64();
  const pages = list(() => ({
    firstIndex: fields.u64(),
    epoch: fields.u64(),
    serial: fields.u64(),
    rowCount: fields.u32(),
    checksum: fields.u32(),
  }));
  const rows = list(() => {
    const row = decodeRow(fields.bytesAsView());
    if (row === undefined) throw damaged(store, "contains an invalid catalog row");
    return row;
  });
  const tails = list(() => ({ epoch: fields.u64(), end: fields.u64() || Infinity }));
  const erasures = list(() => ({
    topicId: fields.u64(),
    partition: fields.u32(),
    from: fields.u64(),
    to: fields.u64(),
    index: fields.u64(),
  }));
  const verifiedEnd = summary.isOnlyCopy ? fields.u64() : 0;
  const lostPacks = summary.isOnlyCopy ? list(() => fields.u64()) : [];
  fields.end();
  const isFirstUpload = bytes[AT.isFirstUpload] === 1;
  const lists = { pages, rows, tails, erasures, lostPacks };
  return { ...summary, goalIndex, isFirstUpload, verifiedEnd, ...lists };
}

/** Undefined if there is no `head`. */
export async function readHead(
  store: ReadableStore,
  { signal }: CallOptions = {},
): Promise<StoredHead | undefined> {
  const object = await store.get(HEAD_KEY, { signal });
  if (object === undefined) return undefined;
  const bytes = await bytesOf(object, limits.headBytesMax);
  if (bytes === undefined) throw damaged(store, "is too large");
  return { head: decodeHead(bytes, store), version: object.version };
}

export async function readHeadSummary(
  store: ReadableStore,
  { signal }: CallOptions = {},
): Promise<HeadSummary | undefined> {
  const object = await store.get(HEAD_KEY, { range: { from: 0, to: SUMMARY_BYTES }, signal });
  if (object === undefined) return undefined;
  const bytes = await bytesOf(object, limits.headBytesMax);
  return decodeSummary(bytes ?? new Uint8Array(0), store);
}
