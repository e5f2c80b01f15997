/** The ordinary work of an operator. Clients must hardly notice it. */
import { randomBytes } from "node:crypto";
import type { Place } from "../lab.ts";
import { CATCH_UP_BYTES_PER_SECOND } from "../lab.ts";
import { createTopic } from "../load/operators.ts";
import { waitUnless } from "../wait.ts";
import type { Fault, Stage } from "./stage.ts";

const STOP_PATIENCE_MS = 20_000;
const REPAIR_PATIENCE_MS = 180_000;
/** A leader listens for the former server for ten seconds, and the empty one then has to ask again. */
const LISTENING_MS = 12_000;
/** Longer than an election timeout, and so frequent that the ten seconds always have some. */
const PAUSE_MS = 300;
const PAUSE_GAP_MS = 3_000;
/** The time that a returning server needs for the ballast. Readers must have time to connect to it and wait. */
const BEHIND_SECONDS = 16;
const BALLAST = "ballast";
const BALLAST_RECORD_BYTES = 256 * 1024;

export const REPAIRS: readonly Fault[] = [
  {
    kind: "replace",
    track: "repair",
    title: "a server is replaced by an empty one, while the others have short pauses",
    run: (stage) => stage.holding("replace", (place) => replace(stage, place)),
  },
  {
    kind: "far-behind",
    track: "repair",
    title: "a follower returns far behind, and catches up slowly",
    async run(stage) {
      const { lab, watch } = stage;
      const place = lab.core.find((each) => each !== watch.leader());
      if (place === undefined) return false;
      stage.target = place.name;
      await lab.end(place.at, "SIGKILL");
      await appendBallast(stage);
      lab.start(place.at);
      await untilCaughtUp(stage, place);
      await using operator = lab.operator();
      await operator.ask("DeleteTopic", { name: BALLAST }).catch(() => undefined);
      return true;
    },
  },
];

/** Installs this version on one server of the release. The servers take turns during `overMs`. */
export function upgradeFault(overMs: number): Fault {
  return {
    kind: "upgrade",
    track: "upgrade",
    title: "a server of the last release is stopped, and started with this version",
    async run(stage) {
      const { lab } = stage;
      if (lab.isUpgraded) return false;
      await waitUnless(overMs / lab.replicas, stage.signal);
      const isFree = ({ isRelease, holder, server }: Place): boolean =>
        isRelease && holder === undefined && server !== undefined;
      await stage.until(() => lab.isUpgraded || lab.core.some(isFree), REPAIR_PATIENCE_MS);
      const place = lab.core.find(isFree);
      if (place === undefined) return false;
      [stage.target, place.holder] = [place.name, "upgrade"];
      await lab.stop(place.at, STOP_PATIENCE_MS);
      place.isRelease = false;
      lab.start(place.at);
      place.holder = undefined;
      return true;
    },
  };
}

/** Finalizes the upgrade, but not before `fromMs`, so that this version first runs without it. */
export function finalizeFault(fromMs: number): Fault {
  let isFinalized = false;
  return {
    kind: "finalize",
    track: "upgrade",
    title:
      "the upgrade is finalized, which raises the feature level if this version has a higher one",
    async run(stage) {
      const { lab, histories } = stage;
      if (isFinalized || !lab.isUpgraded || histories.journal.nowMs < fromMs) return false;
      await using operator = lab.operator();
      // Other faults can interrupt the call, or hide a server's version. The next turn tries again.
      const response = await operator
        .ask("FinalizeUpgrade", { confirm: true })
        .catch(() => undefined);
      isFinalized = response !== undefined && response.featureLevel === response.supportedLevel;
      stage.target = "the cluster";
      return isFinalized;
    },
  };
}

/** Pauses servers briefly and together, as a busy host does, until the signal is aborted. */
export async function pauseRepeatedly(
  places: readonly Place[],
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    for (const { server } of places) server?.signal("SIGSTOP");
    await waitUnless(PAUSE_MS, signal);
    for (const { server } of places) server?.signal("SIGCONT");
    await waitUnless(PAUSE_GAP_MS, signal);
  }
}

/** The procedure "Replace a server" of `docs/operations.md`. */
async function replace(stage: Stage, place: Place): Promise<void> {
  const { lab } = stage;
  await lab.stop(place.at, STOP_PATIENCE_MS);
  lab.wipe(place.at);
  lab.start(place.at);
  const done = new AbortController();
  const others = lab.core.filter((each) => each !== place);
  const pausing = pauseRepeatedly(others, AbortSignal.any([stage.signal, done.signal]));
  try {
    await untilAdmitted(stage, place);
    await untilCaughtUp(stage, place);
  } finally {
    done.abort();
    await pausing;
  }
}

/** The pauses can cause elections, so each of the other servers may have to listen as the leader. */
async function untilAdmitted(stage: Stage, { at, name }: Place): Promise<void> {
  const { lab, watch, waits } = stage;
  const isAdmitted = (): boolean =>
    watch.members().some(({ replicaId }) => replicaId === lab.replicaId(at));
  const kind = { name: "an admission", timeoutsMs: (lab.replicas - 1) * LISTENING_MS };
  await stage.until(() => watch.status(at) !== undefined, REPAIR_PATIENCE_MS);
  const wait = waits.begin(kind, `the empty ${name} waits to be added`);
  await stage.until(isAdmitted, REPAIR_PATIENCE_MS);
  wait.end();
}

async function untilCaughtUp(stage: Stage, { at, name }: Place): Promise<void> {
  const { watch, histories } = stage;
  let index: number | undefined;
  const hasCaughtUp = (): boolean =>
    watch.hasCaughtUp(at, (index ??= watch.commitIndex()) ?? Infinity);
  if ((await stage.until(hasCaughtUp, REPAIR_PATIENCE_MS)) || stage.isOver) return;
  histories.journal.violate(
    "no-recovery",
    `${name} has not caught up after ${REPAIR_PATIENCE_MS} ms`,
  );
}

async function appendBallast({ lab, signal }: Stage): Promise<void> {
  await createTopic(lab, BALLAST, 1);
  await using client = lab.client();
  const topic = client.topic(BALLAST);
  const value = randomBytes(BALLAST_RECORD_BYTES);
  // An election on a busy machine can fail an append. The server is then a little less behind.
  const append = (): Promise<unknown> =>
    topic.produce({ value }, { signal }).catch(() => undefined);
  for (let second = 0; second < BEHIND_SECONDS; second++) {
    await Promise.all(Array.from({ length: CATCH_UP_BYTES_PER_SECOND / value.length }, append));
  }
}
