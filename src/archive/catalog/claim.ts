/**
 * How a process becomes the only writer of an archive:
 *
 * 1. It reads the archive, and checks the owner and that its log has the last entry.
 * 2. It raises the epoch in `head`. From then on, no upload of a former writer counts as archived.
 * 3. It reads and checks again, and stores where the tail of the former writers ends.
 */
import { printable, ProglogError } from "../../base/index.ts";
import type { Cursor } from "../../log/index.ts";
import { isSameCursor } from "../packs/row.ts";
import type { BackupSource } from "../packs/source.ts";
import { readRow } from "../packs/stored.ts";
import { checkConditions } from "../stores/conditions.ts";
import type { ObjectStore } from "../stores/object-store.ts";
import { Catalog, deposed, emptyState, isDeposed } from "./catalog.ts";
import type { CatalogPorts } from "./catalog.ts";
import { commandPorts } from "./command.ts";
import type { CommandOptions } from "./command.ts";
import { isIncomplete, NO_OWNER } from "./head.ts";
import type { ArchiveKind, Head } from "./head.ts";
import * as limits from "./limits.ts";
import type { TailChain } from "./tail.ts";
import { noArchive, readArchive, withListing } from "./view.ts";
import type { ArchiveView, Listing } from "./view.ts";

/** The log that is to continue an archive. */
export type ComparedLog = Pick<BackupSource, "barrier" | "cursorAt">;

export interface ClaimRequest {
  readonly kind: ArchiveKind;
  /** A cluster id. */
  readonly owner: string;
  /** Absent if the log will be restored from the archive. */
  readonly log?: ComparedLog | undefined;
  /** Whether the log may have deleted the archive's last entry. */
  readonly allowsGap: boolean;
  /** Whether the archive may have another owner. It must exist then. */
  readonly isTakeOver?: boolean;
}

export interface Claimed {
  readonly catalog: Catalog;
  /** The tail of the former writers. It can lack an object. */
  readonly chain: TailChain;
  /** The position after the last entry that could be read; undefined in an archive without any. */
  readonly end: Cursor | undefined;
}

/** Why a log may not continue an archive: it has another owner, or other entries. */
export function refusalOf(error: ProglogError): "foreign" | "diverged" | undefined {
  const { reason } = error.details;
  return reason === "foreign" || reason === "diverged" ? reason : undefined;
}

/** Creates the archive in an empty place. Throws `CONFIGURATION` if the log may not continue it. */
export async function claim(ports: CatalogPorts, request: ClaimRequest): Promise<Claimed> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await claimOnce(ports, request);
    } catch (error) {
      // The former writer has listed a pack between the reading and the write.
      if (!isDeposed(error) || attempt === limits.claimAttemptsMax) throw error;
    }
  }
}

async function claimOnce(ports: CatalogPorts, request: ClaimRequest): Promise<Claimed> {
  const { store, random, signal, retry } = ports;
  const { kind, owner } = request;
  const inspect = async (admit: (head: Head) => void): Promise<Inspected> => {
    const found = await withListing(store, { signal, admit }, async (listing) => {
      const last = listing.chain.objects.at(-1);
      const row =
        last === undefined ? listing.packs.at(-1) : await readRow(store, last, { signal });
      return { listing, end: row?.after };
    });
    return { ...found, commitIndex: await compare(ports, request, found ?? {}) };
  };
  const first = await retry(() => inspect((head) => checkOwner(store, head, request)));
  if (first.listing === undefined && request.isTakeOver === true) throw noArchive(store);
  const state = first.listing ?? emptyState(kind, owner, random);
  const nextIndex = first.listing?.chain.nextIndex ?? 0;
  const isPart = nextIndex > 0 && isIncomplete(state.head, nextIndex);
  if (isPart && request.log === undefined)
    throw firstUploadUnfinished(store, state.head, nextIndex);
  const isFirstUpload = kind === "continuous" && (nextIndex === 0 || isPart);
  const catalog = new Catalog(ports, state, first.listing?.version);
  const epoch = state.head.epoch + 1;
  const own = kind === "continuous" ? [{ epoch, end: Infinity }] : [];
  // A restore must still see that the former owner had entries which the archive lacks.
  const goalIndex = request.log === undefined ? state.head.goalIndex : first.commitIndex;
  await catalog.update(({ head }) => {
    return { epoch, kind, owner, goalIndex, isFirstUpload, tails: [...head.tails, ...own] };
  });
  let last = first;
  if (state.head.tails.some(({ end }) => end === Infinity)) {
    // The former writer may have counted an upload between the first listing and the new epoch.
    last = await retry(() =>
      inspect(({ token }) => {
        if (token !== catalog.head.token) throw deposed(store);
      }),
    );
    if (last.listing === undefined) throw deposed(store);
    const { epochs } = last.listing.chain;
    await catalog.update(() => ({ tails: [...epochs, ...own] }));
  }
  return { catalog, chain: last.listing?.chain ?? NO_TAIL, end: last.end };
}

const NO_TAIL: TailChain = { objects: [], epochs: [], nextIndex: 0, missingIndex: undefined };

interface Inspected {
  readonly listing?: Listing;
  readonly end?: Cursor | undefined;
  /** Of the log, after the archive was read. */
  readonly commitIndex: number;
}

function firstUploadUnfinished(
  { location }: ObjectStore,
  head: Head,
  nextIndex: number,
): ProglogError {
  return new ProglogError(
    "CONFIGURATION",
    `the first upload to ${location} ends at index ${nextIndex - 1} of ${head.goalIndex}, so it is not a whole copy. ` +
      `Let its server finish it. If that is lost, use "proglog restore --to-index", and another location for the archive`,
  );
}

function checkOwner({ location }: ObjectStore, head: Head, request: ClaimRequest): void {
  if (head.owner === NO_OWNER) return;
  if (head.kind !== request.kind) {
    const message =
      head.kind === "backup"
        ? `${location} has backups, so a server cannot use it as its archive. Use another location`
        : `${location} is the continuous archive of a cluster, so it cannot take a backup. Use another location`;
    throw new ProglogError("CONFIGURATION", message);
  }
  if (head.owner === request.owner || request.isTakeOver === true) return;
  const advice =
    head.kind === "backup"
      ? "Use another location"
      : `Use another location. After "proglog cluster recover", run "proglog archive take-over"`;
  throw new ProglogError(
    "CONFIGURATION",
    `${location} belongs to the cluster ${printable(head.owner)}, and this cluster is ${printable(request.owner)}. ${advice}`,
    { details: { reason: "foreign", owner: head.owner } },
  );
}

/** Checks that the log continues the archive. Returns its commit index. */
async function compare(
  { store, signal }: CatalogPorts,
  { log, allowsGap }: ClaimRequest,
  { listing, end }: Omit<Inspected, "commitIndex">,
): Promise<number> {
  if (log === undefined) return 0;
  // After the listing, so that the log has every entry that any leader of its cluster has archived.
  const { firstIndex, commitIndex } = await log.barrier(signal);
  if (listing === undefined || end === undefined) return commitIndex;
  const diverged = (why: string): ProglogError =>
    new ProglogError(
      "CONFIGURATION",
      `this log does not continue the archive ${store.location}: ${why}. Restore from the archive, or use another location`,
      { details: { reason: "diverged" } },
    );
  const lastIndex = listing.chain.nextIndex - 1;
  if (commitIndex < lastIndex)
    throw diverged(`the log ends at index ${commitIndex}, and the archive at index ${lastIndex}`);
  const isGap = firstIndex > end.index;
  if (isGap && !(allowsGap && listing.head.owner !== NO_OWNER))
    throw diverged(
      `the log begins at index ${firstIndex}, and the archive ends at index ${lastIndex}`,
    );
  const cursor = await log.cursorAt(Math.max(end.index, firstIndex), signal);
  if (cursor === undefined) {
    const message = "retention deleted entries while the log was compared with its archive";
    throw new ProglogError("UNAVAILABLE", message);
  }
  const fits = isGap
    ? cursor.term >= end.term && cursor.offset >= end.offset
    : isSameCursor(cursor, end);
  if (!fits) throw diverged(`they have different entries at index ${end.index - 1}`);
  return commitIndex;
}

export interface TakeOverOptions extends CommandOptions {
  /** The cluster id of the new owner. */
  readonly owner: string;
  /** The new owner's log, unless it will be restored from the result. */
  readonly log?: ComparedLog | undefined;
}

/**
 * Gives a continuous archive to another cluster, and returns it as it is afterwards: the former owner
 * can add nothing to it. The log of the new owner must begin with exactly these entries.
 */
export async function takeOver(options: TakeOverOptions): Promise<ArchiveView> {
  const ports = commandPorts(options);
  const { store, random, signal, retry } = ports;
  const { owner, log } = options;
  await retry(() => checkConditions(store, { signal, random }));
  const request = { kind: "continuous", owner, log, allowsGap: false, isTakeOver: true } as const;
  const { catalog } = await claim(ports, request);
  const view = await retry(() => readArchive(store, { signal }));
  if (view?.head.token !== catalog.head.token) throw deposed(store);
  return view;
}

export interface StartOptions extends CommandOptions {
  /** The cluster id of the server that starts. */
  readonly owner: string;
  /** Rejects an archive with entries that the server cannot start from, before its owner loses it. */
  readonly check?: ((view: ArchiveView) => Promise<void> | void) | undefined;
}

/**
 * For a server with an empty directory: takes the archive over, and returns what it must restore.
 * Undefined if there is no entry, so that it may create a new log. After an error it must not start.
 */
export async function takeOverForStart(options: StartOptions): Promise<ArchiveView | undefined> {
  const { store, signal, retry } = commandPorts(options);
  const found = await retry(() => readArchive(store, { signal }));
  if (found === undefined) return undefined;
  if (found.nextIndex > 0) await options.check?.(found);
  const view = await takeOver(options);
  return view.nextIndex > 0 ? view : undefined;
}
