import { ProglogError, putU32, randomId } from "#base";
import type { Random } from "#base";

/** The format of a data directory. Other versions are rejected. */
export const FORMAT_VERSION = 1;
/** The format version while segments can be cold. In version 1, a segment without its file is lost. */
const COLD_FORMAT_VERSION = 2;

/**
 * The content of `meta.json`, the identity of a data directory. It is created once. The cluster id
 * changes when the replica joins its first cluster, or when a recovery starts a new one. The names
 * and the replica id change only at the first start after a restore.
 */
export interface Meta {
  readonly formatVersion: number;
  /** The name chosen by the operator. */
  readonly clusterName: string;
  /** 128 random bits as 32 hexadecimal digits; empty until the replica joins a cluster. */
  readonly clusterId: string;
  /** The replica's name. */
  readonly name: string;
  /** The replica's Raft id. It consists of 53 random bits, and is never reused. */
  readonly replicaId: number;
  /** The id of the archive that has the entries of cold segments. */
  readonly coldArchive?: string | undefined;
}

export function withColdArchive(meta: Meta, coldArchive: string | undefined): Meta {
  const formatVersion = coldArchive === undefined ? FORMAT_VERSION : COLD_FORMAT_VERSION;
  return { ...meta, formatVersion, coldArchive };
}

/**
 * The content of `meta.json` during a restore. Every proglog version rejects it, so that no server starts on a
 * partially restored directory.
 */
export const INCOMPLETE_RESTORE: string = `{ "restore": "incomplete" }\n`;

const CLUSTER_ID = /^([0-9a-f]{32})?$/;

/** Creates the id of a new cluster. */
export function newClusterId(random: Random): string {
  const id = new Uint8Array(16);
  for (let at = 0; at < id.length; at += 4) putU32(id, at, random.u32());
  return Buffer.from(id).toString("hex");
}

export function newMeta(
  { clusterName, clusterId, name }: Pick<Meta, "clusterName" | "clusterId" | "name">,
  random: Random,
): Meta {
  const replicaId = randomId(random);
  return { formatVersion: FORMAT_VERSION, clusterName, clusterId, name, replicaId };
}

export function encodeMeta(meta: Meta): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(meta, null, 2)}\n`);
}

/** Throws `UNSUPPORTED_FORMAT` if the content is invalid. `path` is used in the message. */
export function decodeMeta(bytes: Uint8Array, path: string): Meta {
  const record = recordFrom(bytes, path);
  const { formatVersion, clusterName, clusterId, name, replicaId, coldArchive } = record;
  const isCold = formatVersion === COLD_FORMAT_VERSION && typeof coldArchive === "string";
  if (!Number.isSafeInteger(formatVersion)) {
    throw unsupported(
      path,
      "it has no formatVersion. If this file belongs to another program, choose another data directory",
    );
  }
  if (formatVersion !== FORMAT_VERSION && !isCold) {
    const found = `it uses format ${String(formatVersion)}`;
    throw unsupported(
      path,
      `${found}, but this version of proglog supports only format ${FORMAT_VERSION}, or format ${COLD_FORMAT_VERSION} with a coldArchive field`,
    );
  }
  if (typeof clusterName !== "string" || clusterName === "") throw malformed(path, "clusterName");
  if (typeof name !== "string" || name === "") throw malformed(path, "name");
  if (typeof clusterId !== "string" || !CLUSTER_ID.test(clusterId)) {
    throw malformed(path, "clusterId");
  }
  if (typeof replicaId !== "number" || !Number.isSafeInteger(replicaId) || replicaId <= 0) {
    throw malformed(path, "replicaId");
  }
  const meta = { formatVersion: FORMAT_VERSION, clusterName, clusterId, name, replicaId };
  return isCold ? withColdArchive(meta, coldArchive) : meta;
}

function recordFrom(bytes: Uint8Array, path: string): Record<string, unknown> {
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (cause) {
    throw unsupported(path, "it is not JSON", cause);
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw unsupported(path, "it is not a JSON object");
  }
  return value as Record<string, unknown>;
}

function malformed(path: string, field: string): ProglogError {
  return unsupported(path, `its ${field} is missing or invalid`);
}

export function unsupported(path: string, reason: string, cause?: unknown): ProglogError {
  const message = `${path} cannot be used: ${reason}`;
  return new ProglogError("UNSUPPORTED_FORMAT", message, { cause, details: { path } });
}
