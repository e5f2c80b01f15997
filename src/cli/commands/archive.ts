import type { Command } from "commander";
import { takeOverArchive } from "#agent";
import {
  checkPacksListed,
  describeArchive,
  Downloads,
  pointText,
  rebuildHead,
  verifyArchive,
} from "#storage/archive";
import type { ArchiveDescription, Progress } from "#storage/archive";
import {
  addStoreOptions,
  locationOf,
  locationWords,
  pointJson,
  reachStore,
  withProgress,
} from "../archive/archive-work.ts";
import type { StoreChoice } from "../archive/archive-work.ts";
import { notice } from "../output/notice.ts";
import { counted, sizeInWords } from "../output/words.ts";
import type { Context, Run } from "../run.ts";
import { typedPath } from "../user-input.ts";
import { defineGiveUp } from "./archive-give-up.ts";

interface ArchiveOptions extends StoreChoice {
  readonly rebuild?: boolean;
  readonly force?: boolean;
  readonly dataDir?: string;
}

type Work = (context: Context, location: string, options: ArchiveOptions) => Promise<void>;

export function define(command: Command, run: Run): void {
  const add = (name: string, description: string, work: Work): Command =>
    addStoreOptions(command.command(name))
      .description(description)
      .argument(
        "<location>",
        "a backup or a continuous archive: a directory, s3://BUCKET/PREFIX or FILE.tar",
      )
      .action((location: string, options: ArchiveOptions) =>
        run(options, (context) => work(context, locationOf(location), options)),
      );
  add("status", "show an archive's size and the time ranges you can restore to", status);
  add(
    "verify",
    "read and check every object; exit with code 1 if any are damaged or missing, or the archive is incomplete",
    verify,
  ).option(
    "--rebuild",
    "if the archive's catalog (the head object) is lost, first rebuild it from the other objects",
  );
  add(
    "take-over",
    "after cluster recover, transfer the continuous archive to the recovered cluster",
    takeOver,
  )
    .requiredOption(
      "--data-dir <directory>",
      "the data directory of the recovered server, which must be stopped",
    )
    .option(
      "--force",
      "take over even if the archive has the only copy of its cluster's older records",
    );
  defineGiveUp(command, run);
}

async function status(context: Context, location: string, options: ArchiveOptions): Promise<void> {
  const { signal } = context;
  const description = await withProgress(context, "Nothing was changed", async () => {
    const store = Downloads.of({ store: await reachStore(context, location, options), signal });
    await checkPacksListed({ store, signal });
    return describeArchive({ store, signal });
  });
  print(context, location, description, {});
}

async function verify(context: Context, location: string, options: ArchiveOptions): Promise<void> {
  const { signal, json, out } = context;
  const whenInterrupted = "The archive was only partly checked";
  const leftOut: string[] = [];
  const onLeftOut = (key: string, isOnlyCopy: boolean): void => {
    leftOut.push(key);
    const [fate, advice] = isOnlyCopy
      ? [
          "the tiered records in it cannot be read",
          "Replace the object with an intact copy, then rebuild the catalog again",
        ]
      : [
          "the next process that writes to the archive will delete it",
          "Use another location for future backups",
        ];
    notice(
      context,
      `${key} is damaged, so the rebuilt catalog omits it, and ${fate}. You cannot restore to points in time ` +
        `that depend on this object, and records whose erasure it recorded may reappear. ${advice}`,
    );
  };
  const { description, rebuilt } = await withProgress(context, whenInterrupted, async (show) => {
    const store = await reachStore(context, location, options);
    const isRebuilt = options.rebuild === true && (await rebuildHead({ store, signal, onLeftOut }));
    if (isRebuilt) {
      notice(
        context,
        "the catalog (the head object) was missing and has been rebuilt. Check that the archive ends where you expect",
      );
    }
    const onProgress = ({ doneBytes, totalBytes }: Progress): void =>
      show(doneBytes / totalBytes, doneBytes);
    return { description: await verifyArchive({ store, signal, onProgress }), rebuilt: isRebuilt };
  });
  print(context, location, description, {
    verified: true,
    rebuilt,
    ...(leftOut.length > 0 && { leftOut }),
  });
  if (!json) out.line(`all ${leftOut.length > 0 ? "other " : ""}objects are intact`);
}

function print(
  context: Context,
  location: string,
  description: ArchiveDescription,
  more: object,
): void {
  const { out, json } = context;
  const { head, packs, tailObjects, sizeBytes, pendingErasures, end, restorable } = description;
  const { kind, owner: clusterId } = head;
  if (description.isUnfinished) {
    const why =
      kind === "backup"
        ? "the last backup is still running, or was interrupted"
        : "the leader has not uploaded them yet";
    notice(context, `the newest entries are missing from the archive: ${why}`);
  } else if (end !== undefined && restorable.at(-1)?.last.index !== end.index) {
    notice(
      context,
      `the newest state (index ${end.index}) cannot be fully restored: required entries are missing from the archive, ` +
        "for example because a rebuild or restore skipped a lost object",
    );
  }
  if (json) {
    const ranges = restorable.map(({ first, last }) => ({
      first: pointJson(first),
      last: pointJson(last),
    }));
    const figures = {
      packs,
      tailObjects,
      sizeBytes,
      pendingErasures,
      ...(head.isOnlyCopy && { isOnlyCopy: true }),
    };
    const points = { end: end === undefined ? null : pointJson(end), restorable: ranges };
    out.json({ location, kind, clusterId, ...figures, ...points, ...more });
    return;
  }
  const what = kind === "backup" ? "backup" : "continuous archive";
  const whose = clusterId === "" ? "" : ` of the cluster ${clusterId}`;
  out.line(`${what}${whose}: ${counted(packs + tailObjects, "object")}, ${sizeInWords(sizeBytes)}`);
  for (const { first, last } of restorable) {
    out.line(`restorable: ${pointText(first)} to ${pointText(last)}`);
  }
  if (restorable.length === 0) out.line("nothing can be restored yet");
  if (head.isOnlyCopy) {
    out.line(
      "the cluster has used --local-bytes, so this archive may hold the only copy of older records",
    );
  }
  if (pendingErasures > 0) {
    out.line(
      `objects may still contain erased data (${counted(pendingErasures, "erasure")} pending); that data will never be restored`,
    );
  }
}

async function takeOver(
  context: Context,
  location: string,
  options: ArchiveOptions,
): Promise<void> {
  const { signal } = context;
  const dataDir = typedPath(options.dataDir ?? "", "--data-dir");
  const { clusterId, archivedIndex } = await withProgress(
    context,
    "Run the command again",
    async () =>
      takeOverArchive({
        store: await reachStore(context, location, options),
        dataDir,
        force: options.force,
        signal,
      }),
  );
  context.print(
    { location, clusterId, archivedIndex },
    `the archive now belongs to cluster ${clusterId} and ends at index ${archivedIndex}`,
    `start the server with --archive ${locationWords(location, options)}`,
  );
}
