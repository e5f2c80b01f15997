/**
 * Restores a log from an archive in which some packs are lost. The restore cannot append placeholders for the lost
 * entries. Instead, it builds the log from cold segments, whose entries stay in the archive, as a server does when it
 * joins a tiered cluster. The restored cluster therefore depends on this archive from then on, and must be its owner.
 */
import { ENTRY_TYPE, systemClock } from "#base";
import { encodeTopicChange, ReplayedState } from "#storage/log";
import type { PrefixMarker, SideState } from "#storage/log";
import { commandPorts } from "../catalog/catalog.ts";
import { claim } from "../catalog/claim.ts";
import { markOnlyCopy } from "../catalog/only-copy.ts";
import { overlaps, storeWithdrawn } from "../catalog/withdrawn.ts";
import type { Withdrawn } from "../catalog/withdrawn.ts";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import { isSorted, isSparse, keyOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { isMissingObject, readSideAfter } from "../packs/stored.ts";
import { resetCold, sideBefore, whyUnreadable } from "../cold-source/join-and-restore.ts";
import { PackRun } from "../writer/pack-run.ts";
import { guessState } from "./guessed-state.ts";
import type { Guess } from "./guessed-state.ts";
import { appendTo } from "./later-erasures.ts";
import { lostRangesOf } from "./lost-ranges.ts";
import type { LostRange, Unread } from "./lost-ranges.ts";
import { Reading } from "./reading.ts";
import { appendRest } from "./restore.ts";
import type { RestoreOptions } from "./restore.ts";
import { entriesOf, lastWithState } from "./survey.ts";
import type { Losses } from "./survey.ts";

export interface BehindLossesOptions extends RestoreOptions {
  readonly losses: Losses;
  /** Builds packs from the restored log, for upload to the archive that the restored cluster has taken over. */
  readonly source: PackSource;
  /**
   * Called after the last entry is restored. It starts a new Raft term with this server as the only voter, and aborts
   * open transactions.
   */
  readonly makeOnlyVoter: () => Promise<void>;
  /**
   * Prevents the reuse of schema ids that the lost entries may have assigned. Called after `makeOnlyVoter`, and only if
   * the log state after the last pack had to be guessed.
   */
  readonly reserveSchemaIds: () => Promise<unknown>;
}

export interface LossReport {
  /**
   * `lostPacks` has the keys of the missing or damaged packs, and `frozenPacks` those of the packs in an offline
   * storage class. If a pack was left out when `head` was rebuilt, its key is unknown.
   */
  readonly lostPacks: readonly string[];
  readonly frozenPacks: readonly string[];
  readonly ranges: readonly LostRange[];
  /** Set if `ranges` includes readable records, because a sorted pack is damaged and its intact runs are still read. */
  readonly isUpperBound?: true;
  /**
   * Set only if the log state had to be guessed, because entries of the last pack are lost. The names of the topics
   * that those entries created are then unknown. `renamedTopics` lists the substitute names that the restore gave them.
   */
  readonly guessed?: { readonly renamedTopics: readonly string[] };
}

export async function restoreBehindLosses(options: BehindLossesOptions): Promise<LossReport> {
  const { log, plan, losses, source } = options;
  const { packs, faults } = losses;
  const newState = (): SideState => source.newState();
  const reading = new Reading(options, plan.view);
  const last = packs.at(-1) as Row;
  const { marker, guess } = faults.has(last)
    ? await stateAfterPacks(reading, options)
    : { marker: await sideBefore(reading, last) };
  const unread: Unread[] = [];
  await resetCold(reading, {
    log,
    marker,
    newState,
    packs: faults.has(last) ? packs : packs.slice(0, -1),
    lacksFirst: plan.firstIndex > plan.logStart,
    known: new Map([...faults].map(([row, { why }]) => [row.before.index, why])),
    passes: whyUnreadable,
    onPassed: ({ start, stretches, side, next }) => {
      const rows = stretches.flatMap((stretch) => stretch.rows);
      const intactCount = rows
        .filter((row) => faults.get(row)?.hasEntries === true)
        .reduce((count, { before, after }) => count + after.index - before.index, 0);
      // Report no loss if all entries in this range are intact, and only the packs' metadata sections are damaged. The
      // log can still download these entries in full, which does not need the packs' indexes.
      if (intactCount === next.firstIndex - start.index) return;
      const kind = stretches.some(({ why }) => why === "lost") ? "lost" : "frozen";
      unread.push({ kind, start, side, next });
    },
  });
  await appendRest(options, reading);
  await options.makeOnlyVoter();
  for (const topicId of guess?.copies ?? []) {
    if (log.topics.withId(topicId) === undefined) continue;
    const deletion = encodeTopicChange({ kind: "delete", topicId });
    appendTo(log, systemClock.now(), ENTRY_TYPE.topic, deletion);
  }
  const withdrawn = guess?.withdrawn;
  if (withdrawn !== undefined) await options.reserveSchemaIds();
  await log.sync();
  log.setCommitIndex(log.lastIndex);
  await listLosses(options, withdrawn);
  const keysOf = (why: string): string[] =>
    packs.filter((row) => faults.get(row)?.why === why).map(keyOf);
  const isUpperBound = [...faults].some(
    ([row, { why, error }]) => why === "lost" && isSorted(row) && !isMissingObject(error),
  );
  return {
    ...(isUpperBound && { isUpperBound }),
    lostPacks: keysOf("lost"),
    frozenPacks: keysOf("frozen"),
    ranges: unread.flatMap((each) => lostRangesOf(log, each)),
    ...(guess && { guessed: { renamedTopics: guess.renamed } }),
  };
}

/**
 * Computes the log state after the last pack, by replaying entries from the newest readable stored state. If the replay
 * cannot reach the end because entries are lost, `guessState` estimates the final state.
 */
async function stateAfterPacks(
  reading: Reading,
  { log, losses, source }: BehindLossesOptions,
): Promise<{ readonly marker: PrefixMarker; readonly guess?: Guess }> {
  const first = lastWithState(losses);
  const side =
    first === undefined ? await log.entries.prefixMarker() : await sideBefore(reading, first);
  let state = new ReplayedState(side as PrefixMarker, source.newState());
  const replay = async (row: Row): Promise<void> => {
    if (isSparse(row)) {
      state = new ReplayedState(await readSideAfter(reading, row), source.newState());
      return;
    }
    for await (const entries of entriesOf(reading, row, state.cursor.index)) {
      for (const entry of entries) state.apply(entry);
    }
  };
  for (const row of losses.packs) {
    if (
      isSparse(row) ? row.after.index > state.cursor.index : row.before.index === state.cursor.index
    ) {
      await reading.run(() => replay(row)).catch(undefinedIfDamaged);
    }
  }
  if (state.cursor.index === losses.packs.at(-1)?.after.index) return { marker: state.marker() };
  const guess = await guessState(reading, state, losses.packs);
  return { marker: guess.marker, guess };
}

/**
 * Records the lost packs in `head`, and prepares the archive for servers that join later. The leader cannot replicate
 * the lost entries to them, so they must initialise their logs from the archive. That requires the archive to be marked
 * `isOnlyCopy` and to have a pack after the last lost one, so this uploads such a pack. If the log state had to be
 * guessed, the new pack also preserves the guess for later restores.
 */
async function listLosses(
  options: BehindLossesOptions,
  withdrawn: Withdrawn | undefined,
): Promise<void> {
  const { losses, source, log, clock = systemClock } = options;
  const request = { kind: "continuous", owner: source.clusterId, allowsGap: false } as const;
  const { catalog } = await claim(commandPorts(options), { ...request, isReserved: true });
  if (!catalog.head.isOnlyCopy) await markOnlyCopy(catalog);
  const lostPacks = [...losses.faults.keys()].map(({ before }) => before.index);
  const verifiedEnd = (losses.packs.at(-1) as Row).after.index;
  await catalog.update(() => ({ verifiedEnd, lostPacks }));
  if (withdrawn !== undefined) await storeWithdrawn(catalog.ports, withdrawn);
  const isWithdrawn = (row: Row): boolean => withdrawn !== undefined && overlaps(row, withdrawn);
  const ignored = { onUploaded: () => undefined, onListed: () => undefined };
  const run = {
    catalog,
    source,
    clock,
    uploadsMax: 1,
    listAfterMs: Infinity,
    isWithdrawn,
    ...ignored,
  };
  await PackRun.with(run, (packs) => packs.copy(verifiedEnd, log.lastIndex));
}
