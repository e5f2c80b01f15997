/** Failures of tiering that need a fixed order of events. */
import { keyNumber } from "../../src/storage/archive/packs/row.ts";
import { CALM, type Script } from "../compaction/scripts.ts";
import { FORMER } from "../compaction/writers.ts";
import { World } from "../world/index.ts";
import { YearsSite } from "../years/site.ts";
import type { Tier } from "./tier.ts";

const RECORDS = 8;
/** Each record fills a segment, and with it a pack. */
const RECORD_BYTES = 4_096;
const PACKS_MIN = 4;
/** The new server catches up long before the entries of the gap reach it. */
const SLOW_COPY_MS = 15_000;
const WAIT_MS = 120_000;

/**
 * The archive lacks a pack, and a disk error ends a new server in the last step of its join. After its restart, the
 * server has a cold segment that no pack covers. It has evicted nothing, and copies those entries before it votes.
 */
export const interruptedJoinAcrossGap: Script = () => {
  const mixture = { ...CALM, swarm: { ...CALM.swarm, tiny: true } };
  const site = new YearsSite(new World(1), 3, mixture, "tiering");
  const { stage, play, objects, bucket, tiers } = site;
  const { cluster } = stage;
  return site.watch(async () => {
    // No server evicts, so the other voters have the entries of the gap.
    for (const tier of tiers) {
      tier.localBytes = Number.MAX_SAFE_INTEGER;
      cluster.crash(tier.machine, "kill");
      cluster.restart(tier.machine);
    }
    for (let count = 0; count < RECORDS; count++) await site.append(FORMER, 1, RECORD_BYTES);
    const isArchived = (): boolean => {
      const { rows = [], verifiedEnd, isOnlyCopy = false } = objects.head ?? {};
      return isOnlyCopy && rows.length >= PACKS_MIN && verifiedEnd === rows.at(-1)?.after.index;
    };
    await play.until("the packs are verified", isArchived, WAIT_MS);
    if (!site.isSound) return;
    const gapIndex = objects.makeGap()?.before.index ?? 0;
    for (const { machine } of tiers) {
      bucket.hold(machine.process, "put", `packs/${keyNumber(gapIndex)}`);
    }

    const joiner = tiers[site.follower.machine.number - 1] as Tier;
    const { machine } = joiner;
    cluster.replace(machine);
    const fault = machine.disk.inject({ kind: "unlink", path: /\.log$/ }, { error: "EIO" });
    const lacksGap = (): boolean => machine.log?.tiering.isCold(gapIndex, gapIndex) !== false;
    await play.until("the new server starts", () => machine.replica !== undefined, WAIT_MS);
    play.expect("X2", fault.hits === 1, "the script has not interrupted the join");
    play.expect("X2", lacksGap(), "the new server has no cold segment in the gap");

    const untilMs = stage.world.nowMs + SLOW_COPY_MS;
    cluster.isLost = (_, message) =>
      message.kind === "fetchedEntries" &&
      message.entries.length > 0 &&
      stage.world.nowMs < untilMs;
    const votes = (): boolean => {
      for (const tier of tiers) {
        const unsafe = tier.unsafeEviction(objects);
        if (unsafe !== undefined) stage.report("E1", unsafe);
      }
      return joiner.isVoter;
    };
    await play.until("the new server votes", votes, WAIT_MS);
    play.expect("E1", !lacksGap(), "the new server votes without the entries of the gap");
    play.expect("E1", machine.log?.tiering.status.evictions === 0, "the new server has evicted");
    await site.readAll();
  });
};
