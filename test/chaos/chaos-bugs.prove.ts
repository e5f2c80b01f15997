import assert from "node:assert/strict";
import type { Proof } from "../prove/proof.ts";
import { runInFolder } from "./chaos-proof.ts";

/** A planted bug, the faults that reveal it, and the violation that shows it. */
interface Search {
  readonly bug: string;
  readonly only: readonly string[];
  readonly replicas?: number;
  readonly found: RegExp;
}

const SEARCHES: readonly Search[] = [
  {
    bug: "empty-server-answers",
    only: ["replace"],
    found: /^(stale-end|short-read|old-record-from-end):/,
  },
  { bug: "empty-server-answers-kafka", only: ["replace"], found: /^missing-topic:.*Kafka/ },
  {
    bug: "lagging-server-keeps-readers",
    only: ["far-behind"],
    found: /^long-repair-wait:.*reader/,
  },
  { bug: "pause-restarts-absence", only: ["replace"], found: /^long-repair-wait:.*to be added/ },
  { bug: "fixed-election-timeout", only: ["slow-network"], found: /^no-progress:/ },
  { bug: "resigns-among-slow-disks", only: ["slow-disks"], found: /^no-progress:/ },
  { bug: "stalled-leader-stays", only: ["wrong-mtu"], found: /^no-progress:/ },
  // Of three servers, the leader and one follower are a majority, so a follower's records are hardly ever truncated.
  {
    bug: "follower-serves-uncommitted",
    only: ["partition"],
    replicas: 5,
    found: /^follower-uncommitted:/,
  },
  {
    bug: "follower-serves-open-transactions",
    only: ["kill"],
    found: /^uncommitted-read:.*Kafka consumer/,
  },
  { bug: "follower-outlives-lease", only: ["partition"], found: /^follower-erased:/ },
  { bug: "quotas-ignored", only: ["transfer"], found: /^quota-exceeded:/ },
];

/** A run ends when it finds the bug. A busy machine can need several repairs for that. */
const MINUTES = 5;

export const proof: Proof = {
  name: "chaos-bugs",
  title:
    "the chaos run finds planted bugs that give wrong answers or long waits during repairs and spells",
  parts: SEARCHES.length,
  async run(part) {
    const { bug, only, replicas = 3, found } = SEARCHES[part] ?? assert.fail();
    const { figures } = await runInFolder(
      { seed: 1, minutes: MINUTES, replicas, bug, only },
      (all) => all.some(({ rule, message }) => found.test(`${rule}: ${message}`)),
    );
    return { seconds: figures.stormSeconds };
  },
  summary: (parts) =>
    `${parts.length} bugs found, after ${parts.map(({ seconds }) => seconds).join(", ")} s of faults`,
};
