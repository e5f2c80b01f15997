/**
 * Lasting faults under which the cluster must continue to work. A spell ends only when it has.
 *
 * - no-progress: each running server with intact links acknowledges three large appends in a row in time: after
 *   the fault has begun, and after the leader has been killed.
 */
import { below, chance, ProglogError } from "../../../src/base/index.ts";
import { SEGMENT_BYTES } from "../lab.ts";
import type { Place } from "../lab.ts";
import { createTopic } from "../load/operators.ts";
import { waitUnless } from "../wait.ts";
import type { Fault, Stage } from "./stage.ts";

const SYNC_MS = [700, 1_200, 2_000] as const;
const ROUND_TRIP_MS = [280, 400, 500] as const;
/** A new segment needs several fsyncs. With small ones, any load would be a growing backlog on slow disks. */
const LARGE_SEGMENT_BYTES = 4 * 1024 * 1024;
const TOPIC = "progress";
/** Above one packet, so that a link with a wrong MTU drops the record. */
const RECORD = { value: Buffer.alloc(1_500) };
/** One append could succeed between two elections of a cluster that does little else. */
const IN_A_ROW = 3;
/** What an election and the appends may need. With more round trips, a fixed timeout would elect a leader by luck. */
const SYNCS = 60;
const ROUND_TRIPS = 10;
/** A hung connection is noticed by five missing pings, and the next one may have to hang too. */
const NOTICE_MS = 12_000;
const RETRY_MS = 200;
/** The servers read the file of `slowness.mjs` in this time. */
const ONSET_MS = 300;

interface Spell {
  /** The time for progress, in addition to the limit for a wait in a storm. */
  readonly allowedMs: number;
  /** The server whose links drop large packets. */
  readonly broken?: Place;
}

export const SPELLS: readonly Fault[] = [
  spellOf("slow-disks", "each fsync of each server is slow", async (stage) => {
    await restartAll(stage, LARGE_SEGMENT_BYTES);
    const syncMs = SYNC_MS[below(stage.random, SYNC_MS.length)] ?? 0;
    stage.target = `all servers, ${syncMs} ms`;
    stage.lab.setSlowness({ syncMs });
    return { allowedMs: SYNCS * syncMs };
  }),
  spellOf("slow-network", "each message between servers is late", (stage) => {
    const roundTripMs = ROUND_TRIP_MS[below(stage.random, ROUND_TRIP_MS.length)] ?? 0;
    stage.target = `all servers, ${roundTripMs} ms a round trip`;
    stage.lab.setSlowness({ roundTripMs });
    return { allowedMs: ROUND_TRIPS * roundTripMs };
  }),
  spellOf("wrong-mtu", "the leader's links drop large packets", (stage, broken) => {
    const { wires, core } = stage.lab;
    const isBothWays = chance(stage.random, 0.5);
    stage.target = `${broken.name}, ${isBothWays ? "in both directions" : "for what it sends"}`;
    for (const { at } of core.filter((place) => place !== broken)) {
      wires.dropLarge(broken.at, at);
      if (isBothWays) wires.dropLarge(at, broken.at);
    }
    return { allowedMs: NOTICE_MS, broken };
  }),
];

function spellOf(
  kind: string,
  title: string,
  begin: (stage: Stage, leader: Place) => Spell | Promise<Spell>,
): Fault {
  const run = async (stage: Stage): Promise<boolean> => {
    const { lab, watch } = stage;
    await createTopic(lab, TOPIC, 1);
    const leader = watch.leader();
    if (leader === undefined) return false;
    try {
      await endure(stage, kind, await begin(stage, leader));
    } finally {
      lab.setSlowness({});
      lab.wires.heal();
      for (const { at, server } of lab.core) if (server === undefined) lab.start(at);
      if (lab.segmentBytes !== SEGMENT_BYTES) await restartAll(stage, SEGMENT_BYTES);
    }
    return true;
  };
  return { kind, track: "spell", title, run };
}

async function restartAll(stage: Stage, segmentBytes: number): Promise<void> {
  const { lab, watch, waits } = stage;
  const index = watch.commitIndex() ?? 0;
  lab.segmentBytes = segmentBytes;
  await Promise.all(lab.core.map(({ at }) => lab.end(at, "SIGKILL")));
  for (const { at } of lab.core) lab.start(at);
  // The last status of the killed leader may still be there, so a new term must have begun.
  const terms = watch.leaderships.length;
  const isBack = (): boolean =>
    watch.leaderships.length > terms && lab.core.every(({ at }) => watch.hasCaughtUp(at, index));
  await stage.until(isBack, waits.limits.stormMs);
}

async function endure(stage: Stage, kind: string, spell: Spell): Promise<void> {
  const { lab, watch, waits } = stage;
  await waitUnless(ONSET_MS, stage.signal);
  if (!(await demandProgress(stage, spell, `after ${kind} began`))) return;
  await stage.until(() => watch.leader() !== undefined, waits.limits.stormMs);
  const leader = watch.leader();
  if (leader === undefined) return;
  await lab.end(leader.at, "SIGKILL");
  // Of three servers, one with broken links and a dead one leave no majority.
  if (intactOf(stage, spell).length <= lab.replicas / 2) lab.start(leader.at);
  await demandProgress(stage, spell, `after the leader's death in ${kind}`);
}

function intactOf({ lab }: Stage, { broken }: Spell): Place[] {
  return lab.core.filter((place) => place.server !== undefined && place !== broken);
}

async function demandProgress(stage: Stage, spell: Spell, when: string): Promise<boolean> {
  const { journal } = stage.histories;
  const limitMs = stage.waits.limits.stormMs + spell.allowedMs;
  const beganMs = journal.nowMs;
  const failures = await Promise.all(
    intactOf(stage, spell).map((place) => insist(stage, place, limitMs)),
  );
  if (stage.isOver) return false;
  journal.highest(`longest wait for progress ${when}, ms`, Math.round(journal.nowMs - beganMs));
  const failure = failures.find((each) => each !== undefined);
  if (failure === undefined) return true;
  journal.violate("no-progress", `for ${limitMs} ms ${when} (${stage.target}), ${failure}`);
  return false;
}

/** Appends at one server until `IN_A_ROW` consecutive records are acknowledged. Otherwise returns the reason. */
async function insist(stage: Stage, place: Place, limitMs: number): Promise<string | undefined> {
  await using client = stage.lab.only(place.at, limitMs);
  const endMs = performance.now() + limitMs;
  let reason = "no answer";
  for (let left = IN_A_ROW; left > 0;) {
    const leftMs = Math.ceil(endMs - performance.now());
    if (leftMs <= 0 || stage.isOver) return `appends at ${place.name} fail: ${reason}`;
    const late = AbortSignal.timeout(leftMs);
    try {
      await client.topic(TOPIC).produce(RECORD, { signal: AbortSignal.any([stage.signal, late]) });
      left -= 1;
    } catch (error) {
      if (!late.aborted) reason = ProglogError.from(error).message;
      left = IN_A_ROW;
      await waitUnless(RETRY_MS, stage.signal);
    }
  }
  return undefined;
}
