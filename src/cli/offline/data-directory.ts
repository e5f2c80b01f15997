import { openDataLog, SETTINGS } from "../../agent/index.ts";
import type { DataLog } from "../../agent/index.ts";
import { ProglogError } from "../../base/index.ts";
import { isUnreadable } from "../../compression/index.ts";
import type { Context } from "../run.ts";
import { typedPath } from "../user-input.ts";

/** Size of one read from the log. */
export const READ_BYTES: number = 1024 * 1024;

/** Opens the log of a data directory that no server has open. The directory can belong to a server of any name. */
export function openOffline(
  { terminal, json }: Context,
  dataDir: string,
  how: "read" | "append",
): Promise<DataLog> {
  const settings = {
    dataDir: typedPath(dataDir),
    nodeName: "",
    clusterName: "",
    fsync: SETTINGS.fsync.fallback(),
    segmentBytes: SETTINGS.segmentBytes.fallback(),
    scrubBytesPerSecond: 0,
  };
  const readOnly = how === "read";
  const observer = terminal.observer("warn", json);
  return openDataLog(settings, { mustExist: readOnly, readOnly, offline: true, observer });
}

/** Reports damage or an unreadable batch, and returns the offset after it, from `detail` of the error. Rethrows all other errors. */
export function skipDamage(caught: unknown, detail: string, context: Context): number {
  const error = ProglogError.from(caught);
  const next = Number(error.details[detail]);
  const isSkipped = error.code === "DATA_LOSS" || isUnreadable(caught);
  if (!isSkipped || !Number.isSafeInteger(next)) throw caught;
  context.report(error);
  return next;
}
