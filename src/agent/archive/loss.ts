/** Handles the case where another server takes over the archive of a server that runs with `archive-restore`. */
import { type ArchiveWriter, beforeLeaving, type Reliance } from "#storage/archive";
import { ProglogError } from "#base";
import type { Clock, Observer } from "#base";
import type { DataDirectory } from "#storage/log";
import * as limits from "../limits.ts";
import { failureWithin } from "./failure-within.ts";

const LOSS_FILE = "archive-lost";

/**
 * Builds the error that tells the operator that another server has taken over the archive. `cause` is the original
 * error from the ownership check.
 */
function replaced(
  { location, directory, reliance }: LossGuardOptions,
  cause: ProglogError,
): ProglogError {
  const dataDir = directory.path;
  const who =
    cause.details["reason"] === "diverged"
      ? `another server with this cluster's id has written to the archive ${location} (perhaps using a copy of ${dataDir}), or this data directory is itself an outdated copy`
      : `another server has taken over the archive ${location}`;
  return new ProglogError(
    "CONFIGURATION",
    `${who}. Because --archive-restore is set, this server has stopped accepting appends. Keep ${dataDir}: it may contain ` +
      `acknowledged records that are not in the archive. ${beforeLeaving(reliance)}To continue with the local records, restart with a different ` +
      "--archive. To continue with the archived records, stop the other server and restart this one with a new --data-dir",
    { cause, details: cause.details },
  );
}

export interface LossGuardOptions {
  readonly directory: Pick<DataDirectory, "path" | "readSmallFile" | "replaceSmallFile">;
  readonly location: string;
  readonly reliance?: Reliance;
  readonly clock: Clock;
  readonly observer: Observer;
  /** Called if this server must exit. */
  readonly onFailure: (error: ProglogError) => void;
}

/**
 * Stops this server when another server takes over its archive. The takeover is also recorded in the data directory, so
 * that it still prevents a restart if the object store is unreachable and the owner cannot be checked.
 */
export class LossGuard {
  readonly #options: LossGuardOptions;

  constructor(options: LossGuardOptions) {
    this.#options = options;
  }

  /** Called by `ArchiveWriter` when another server has taken over the archive. Records that, then stops this server. */
  readonly onLost = (cause: ProglogError): void => {
    void this.#remember(cause).then(this.#options.onFailure);
  };

  /**
   * Checks at startup whether another server has taken over the archive, and rejects if so. If the object store is
   * unreachable, this rejects only if the data directory records an earlier takeover.
   */
  async admit(writer: ArchiveWriter, signal?: AbortSignal): Promise<void> {
    const { directory, location, clock, observer } = this.#options;
    const stored = new TextDecoder().decode(await directory.readSmallFile(LOSS_FILE));
    const [lostLocation, previousLoss = ""] = stored.split("\n");
    // If this archive was taken over earlier, do not treat an empty location as free to use. An operator may have
    // emptied it, but the server that took it over will recreate the archive there.
    const mustExist = lostLocation === location;
    let loss: ProglogError | undefined;
    const failure = await failureWithin(clock, limits.archiveAdmissionMsMax, async (late) => {
      loss = await writer.findLoss(signal ? AbortSignal.any([signal, late]) : late, mustExist);
    });
    signal?.throwIfAborted();
    if (loss !== undefined) throw await this.#remember(loss);
    if (failure === undefined) return previousLoss === "" ? undefined : this.#store("");
    const why =
      failure.code === "CANCELLED"
        ? `no response within ${limits.archiveAdmissionMsMax} ms`
        : failure.message;
    if (previousLoss === "") {
      const reason = `the server is starting without knowing whether another server has taken over ${location}: ${why}`;
      observer.log("warn", "archive.failed", { task: "claim", code: failure.code, reason });
      return;
    }
    const text = `${location} cannot be read (${why}), and this server previously exited because ${previousLoss}`;
    throw new ProglogError("CONFIGURATION", text, { cause: failure });
  }

  /**
   * Records the takeover in the data directory, and returns the error to report. A failed write is ignored, because the
   * server must exit even if its disk is full.
   */
  async #remember(cause: ProglogError): Promise<ProglogError> {
    const { location } = this.#options;
    const error = replaced(this.#options, cause);
    await this.#store(`${location}\n${error.message}`).catch(() => undefined);
    return error;
  }

  #store(text: string): Promise<void> {
    return this.#options.directory.replaceSmallFile(LOSS_FILE, new TextEncoder().encode(text));
  }
}
