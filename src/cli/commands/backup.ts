import { tmpdir } from "node:os";
import { dirname } from "node:path";
import type { Command } from "commander";
import { ProducerTable } from "#cluster/replica";
import {
  canSpoolIn,
  checkPacksListed,
  pointText,
  receivePack,
  runBackup,
  runOneTimeBackup,
  storeKind,
  tarFileOutput,
  TarWriter,
} from "#storage/archive";
import type { BackupSource, BackupSummary, TarOutput } from "#storage/archive";
import { invalid, ProglogError, systemClock } from "#base";
import type { ClusterClient } from "#clients/node";
import { letHeapGrow, memoryPlan } from "#memory";
import {
  addStoreOptions,
  locationOf,
  locationWords,
  noticeRetry,
  pointJson,
  reachStore,
  withProgress,
} from "../archive/archive-work.ts";
import type { StoreChoice } from "../archive/archive-work.ts";
import { addClientOptions } from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import { clientOf, readRetention, retentionOption, type RetentionOptions } from "../operator.ts";
import { notice } from "../output/notice.ts";
import { jsonOf } from "../output/output.ts";
import { counted, sizeInWords } from "../output/words.ts";
import type { Context, Run } from "../run.ts";

/** How much memory a backup may need if it cannot buffer its archive objects (packs) in temporary files. */
const UNSPOOLED_MIB = 512;

type BackupOptions = ClientOptions & StoreChoice & RetentionOptions;

export function define(command: Command, run: Run): void {
  addClientOptions(command);
  addStoreOptions(command)
    .argument(
      "<destination>",
      "a directory, s3://BUCKET/PREFIX, FILE.tar, or - for a tar file on standard output",
    )
    .addOption(
      retentionOption(
        "point-in-time recovery window, such as 30d; data needed only for earlier restores is deleted (default: unlimited)",
      ),
    )
    .addHelpText(
      "after",
      "\nLater backups to the same directory or prefix are incremental.\n" +
        "With an ACL, a rule must explicitly grant the backup action.",
    )
    .action((destination: string, options: BackupOptions) =>
      run(options, (context) =>
        backUp(context, locationOf(destination), readRetention(context, options)),
      ),
    );
}

async function backUp(context: Context, location: string, options: BackupOptions): Promise<void> {
  const isTar = storeKind(location) === "tar";
  if (isTar && options.retention !== undefined) {
    throw invalid(
      "--retention requires a directory or S3 destination, because a tar file holds only one backup",
    );
  }
  const isEncrypted =
    (options.archiveEncryption ?? "default") !== "default" || options.archiveKmsKey !== undefined;
  if (isEncrypted && storeKind(location) !== "s3") {
    const message =
      "--archive-encryption and --archive-kms-key require an s3://BUCKET/PREFIX destination: directories and tar files are not encrypted";
    throw invalid(message);
  }
  if (location === "-" && context.out.isTerminal) {
    const message =
      "cannot write a tar file to a terminal: redirect standard output, or specify FILE.tar";
    throw invalid(message);
  }
  if (context.ownsProcess) letHeapGrow();
  const whenInterrupted = isTar
    ? "No backup was made: run the command again"
    : "Earlier backups are intact: run the command again to continue";
  const summary = await withProgress(context, whenInterrupted, async (show) => {
    const { signal } = context;
    const store = isTar ? undefined : await reachStore(context, location, options);
    await using client = clientOf(context, options);
    const spoolDirectories = spoolDirectoriesFor(context, location);
    if (
      memoryPlan().limitBytes < UNSPOOLED_MIB * 2 ** 20 &&
      !(await canSpoolIn(spoolDirectories))
    ) {
      notice(
        context,
        `there is no usable temporary directory, so this backup may need ${UNSPOOLED_MIB} MiB of memory: set TMPDIR to a writable disk with free space`,
      );
    }
    const run: Omit<Parameters<typeof runBackup>[0], "store"> = {
      source: await reachSource(client, signal),
      signal,
      spoolDirectories,
      onRetry: (error) => noticeRetry(context, error),
      onMissedErasures: (index) =>
        notice(
          context,
          `the cluster no longer tracks some erasures that were never copied to this backup, so backup objects before entry ${index} ` +
            "may still contain erased data. To remove it, back up to a new directory or prefix, then delete this backup",
        ),
      onProgress: ({ doneEntries, totalEntries, uploadedBytes }) =>
        show(doneEntries / totalEntries, uploadedBytes),
    };
    if (store !== undefined) {
      const added = await runBackup({ ...run, store, retentionMs: options.retention });
      // Check for missing packs only after the backup has run. Failing earlier would keep erasures from being applied
      // to a damaged backup.
      await checkPacksListed({ store, signal }).catch(adviseNewDestination);
      return added;
    }
    const output = location === "-" ? standardOutput(context) : await tarFileOutput(location);
    await using tar = new TarWriter(output, systemClock);
    const written = await runOneTimeBackup({ ...run, output: tar }).catch((error: unknown) => {
      // Other commands treat a closed stdout as success, but an incomplete tar file is a failure.
      throw context.out.isClosed ? outputClosed(context) : error;
    });
    await tar.finish();
    return written;
  });
  report(context, location, options, summary);
}

/**
 * The candidate directories for the backup's temporary files. There are several, because `/tmp` is often held in memory
 * (tmpfs), and a container may be able to write only to the backup destination or its working directory.
 */
function spoolDirectoriesFor({ env }: Context, location: string): string[] {
  const own = { directory: location, tar: dirname(location), s3: "." }[storeKind(location)];
  // Avoid the temporary directories in Kubernetes: a pod is evicted if it exceeds its ephemeral storage limit, which
  // `statfs` does not show.
  const isPod = env["KUBERNETES_SERVICE_HOST"] !== undefined;
  const usual = isPod ? [own] : [tmpdir(), "/var/tmp", own];
  return env["TMPDIR"] ? [env["TMPDIR"], ...usual] : usual;
}

async function reachSource(client: ClusterClient, first: AbortSignal): Promise<BackupSource> {
  const reader = client.backupReader();
  // Send a first request now, so that a wrong address fails immediately. Ignore `NOT_LEADER`: an election may be in
  // progress, and the backup retries that error.
  await reader.barrier(first).catch((error: unknown) => {
    if (ProglogError.from(error).code !== "NOT_LEADER") throw withAdvice(error);
  });
  const rethrowAsRetryable = (caught: unknown): never => {
    const { code, message } = ProglogError.from(caught);
    // `RESOURCE_EXHAUSTED` is retried too, because the server may not have noticed yet that this backup's previous call
    // has ended.
    const isRetryable = ["NOT_LEADER", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED"].includes(code);
    throw isRetryable ? new ProglogError("UNAVAILABLE", message, { cause: caught }) : caught;
  };
  return {
    barrier: (signal) => reader.barrier(signal).catch(rethrowAsRetryable),
    cursorAt: (index, signal) => reader.cursorAt(index, signal).catch(rethrowAsRetryable),
    pack: (from, last, options) =>
      receivePack(reader.stream(from, last, options?.signal), from, options).catch(
        rethrowAsRetryable,
      ),
    newState: () => new ProducerTable(),
  };
}

function withAdvice(caught: unknown): unknown {
  const { code, message } = ProglogError.from(caught);
  if (code !== "PERMISSION_DENIED") return caught;
  const advice =
    "The ACL needs a rule that explicitly grants the action, such as: p, CLIENT, *, backup";
  return new ProglogError(code, `${message}. ${advice}`, { cause: caught });
}

function adviseNewDestination(caught: unknown): never {
  const { code, message, details } = ProglogError.from(caught);
  if (code !== "DATA_LOSS") throw caught;
  const text = `this backup is damaged, and running the command again will not repair it: back up to a new directory or prefix. Cause: ${message}`;
  throw new ProglogError(code, text, { details, cause: caught });
}

function standardOutput(context: Context): TarOutput {
  const flush = async (): Promise<void> => {
    await context.out.flush();
    if (context.out.isClosed) throw outputClosed(context);
  };
  return {
    location: "standard output",
    write: (bytes) => {
      context.out.write(bytes);
      return flush();
    },
    commit: flush,
    close: () => Promise.resolve(),
  };
}

function outputClosed({ out }: Context): ProglogError {
  const message = "standard output was closed early, so the tar file is not a usable backup";
  return out.failure ?? new ProglogError("STORAGE_FAILED", message);
}

function report(
  context: Context,
  location: string,
  options: StoreChoice,
  summary: BackupSummary,
): void {
  const { lastIndex: index, lastAppendedAt: appendedAt, ...figures } = summary;
  const { entries, uploadedBytes, totalBytes, rewrittenPacks, expiredPacks } = figures;
  for (const { fromIndex, toIndex } of figures.gaps) {
    notice(
      context,
      `the cluster deleted entries ${fromIndex} to ${toIndex} before they were backed up, so you cannot restore ` +
        "to points in time near them. To avoid this, keep the backup interval shorter than the retention period",
    );
  }
  const lines = context.json
    ? [jsonOf({ location, ...pointJson({ index, appendedAt }), ...figures })]
    : [
        `the backup contains everything up to ${pointText({ index, appendedAt })}`,
        `copied ${entries === 1 ? "1 entry" : `${entries} entries`}, ${sizeInWords(uploadedBytes)}; the total backup size is ${sizeInWords(totalBytes)}`,
        ...(rewrittenPacks + expiredPacks === 0
          ? []
          : [
              `rewrote ${counted(rewrittenPacks, "object")} and deleted ${counted(expiredPacks, "object")} to remove erased or expired data`,
            ]),
        `to check it: proglog archive verify ${location === "-" ? "FILE.tar" : locationWords(location, options)}`,
      ];
  for (const line of lines) (location === "-" ? context.terminal : context.out).line(line);
}
