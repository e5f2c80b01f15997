/** Kills a server at each step of the migration, and reads from its log how far it has come. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { CONSUMERS_TOPIC, sourceIdOfDelayed } from "../../../../src/base/index.ts";
import { emptyState, replay } from "../../../../src/groups/consumers/core/index.ts";
import { until } from "../../../support/until.ts";
import { AgentProcess } from "../../support/agent.ts";
import { commandOf, PRESENT } from "../upgrade.ts";

interface Progress {
  readonly hasRisen: boolean;
  readonly stored: "nothing" | "a part" | "all";
  readonly isOldStateDeleted: boolean;
}

export interface Crash {
  /** See `kill-at-write.ts`. */
  readonly killAt: string;
  readonly progress: Partial<Progress>;
}

const RISEN: Progress = { hasRisen: true, stored: "nothing", isOldStateDeleted: false };

export const BEFORE_RISE: Crash = {
  killAt: "featureLevel 1",
  progress: { ...RISEN, hasRisen: false },
};
export const WHILE_STORING: Crash = {
  killAt: "topicRecords 3",
  progress: { ...RISEN, stored: "a part" },
};
export const CRASHES: Readonly<Record<string, Crash>> = {
  "before the rise": BEFORE_RISE,
  "after the rise": { killAt: "topicRecords 1", progress: RISEN },
  "in the middle of the new state": WHILE_STORING,
  "before the old state is deleted": { killAt: "removal 1", progress: { ...RISEN, stored: "all" } },
  // The leader deletes the old state and the id rows concurrently, so either can be first.
  "between two deletions": { killAt: "removal 2", progress: { hasRisen: true, stored: "all" } },
};

/** A line of `proglog log dump --records`. */
interface Entry {
  readonly type: string;
  readonly term: number;
  readonly parts?: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly records?: readonly { offset: number; value?: string; value_base64?: string }[];
  }[];
  readonly removals?: readonly { readonly topic: string; readonly partition: number }[];
}

/** Starts this version on the release's data, and resolves once it was killed at the right step. */
export async function crash(dataDir: string, { killAt, progress }: Crash): Promise<void> {
  const preload = pathToFileURL(join(import.meta.dirname, "kill-at-write.ts")).href;
  const env = { KILL_AT: killAt, NODE_OPTIONS: `--import=${preload}` };
  await using agent = new AgentProcess({ dataDir, env });
  let how: unknown;
  void agent.ended.then((ended) => (how = ended));
  await agent.explain(async () => {
    await until(() => how !== undefined, `the server is killed at "${killAt}"`);
    assert.equal(how, "SIGKILL");
  });
  const lines = (await commandOf(PRESENT, "log", "dump", "--records", dataDir)).trim().split("\n");
  const entries = lines.map((line) => JSON.parse(line) as Entry);
  const reached = progressIn(entries);
  assert.deepEqual(reached, { ...reached, ...progress });
  assert.ok(hasOldRows(entries), "some id rows remain");
}

/** The rises in earlier terms are those of the release. */
function sinceRise(entries: readonly Entry[]): readonly Entry[] {
  const at = entries.findIndex(
    ({ type, term }) => type === "feature_level" && term === entries.at(-1)?.term,
  );
  return at < 0 ? [] : entries.slice(at);
}

function progressIn(entries: readonly Entry[]): Progress {
  const later = sinceRise(entries);
  const records = later
    .flatMap(({ parts = [] }) => parts)
    .flatMap(({ topic, records: some = [] }) => (topic === CONSUMERS_TOPIC ? some : []));
  const state = emptyState();
  for (const { offset, value = "", value_base64: base64 } of records) {
    replay(
      state,
      base64 === undefined ? Buffer.from(value) : Buffer.from(base64, "base64"),
      offset,
      0,
    );
  }
  return {
    hasRisen: later.length > 0,
    stored: records.length === 0 ? "nothing" : state.isMigrated ? "all" : "a part",
    isOldStateDeleted: deletedIn(later).includes(CONSUMERS_TOPIC),
  };
}

function hasOldRows(entries: readonly Entry[]): boolean {
  const deleted = deletedIn(sinceRise(entries));
  return entries
    .flatMap(({ parts = [] }) => parts)
    .some(({ topic, partition }) => {
      return sourceIdOfDelayed(topic) !== undefined && partition === 2 && !deleted.includes(topic);
    });
}

function deletedIn(entries: readonly Entry[]): string[] {
  return entries.flatMap(({ removals = [] }) => removals.map(({ topic }) => topic));
}
