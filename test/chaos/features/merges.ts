/**
 * The records of the other features lie between many that are soon removed, so the servers merge their segments, and
 * a server that was away or is replaced gets pieces. The other features judge what can be read afterwards.
 *
 * - merge-unproven: the proof of a merge has failed. No record is lost then, but a bug has nearly lost some.
 */
import { randomBytes } from "node:crypto";
import { createTopic } from "../load/operators.ts";
import { linesWith } from "../server-logs.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const TOPIC = "expiring";
const RECORD_BYTES = 8 * 1024;
const PAUSE_MS_MAX = 400;
const RECORDS_PER_REMOVAL = 10;
const LOOK_MS = 2_000;
/** The counts by the events that the servers log for them. */
const COUNTED = {
  "log.segments-merged": "merges",
  "replica.piece-installed": "pieces installed",
  "archive.packs-merged": "merges of packs",
} as const;

export async function merges(scene: Scene): Promise<Part> {
  const { lab, journal, signal } = scene;
  await createTopic(lab, TOPIC, 1);
  // A server that is away only briefly catches up from segments that are not merged yet.
  const needs = Object.values(COUNTED).filter(
    (name) => name !== "pieces installed" || scene.hasFault("replace"),
  );
  const counted = new Map<string, number>();
  const count = (): void => {
    for (const [event, name] of Object.entries(COUNTED)) {
      const { length } = linesWith(lab, event);
      if (length > (counted.get(name) ?? 0)) journal.count(name, length - (counted.get(name) ?? 0));
      counted.set(name, length);
    }
  };
  const untilCounted = async (): Promise<void> => {
    while (!signal.aborted && needs.some((name) => !counted.get(name))) {
      await waitUnless(LOOK_MS, signal);
      count();
    }
  };
  const expire = async (): Promise<void> => {
    await using client = lab.client();
    const value = randomBytes(RECORD_BYTES);
    for (let n = 1; !signal.aborted; n++) {
      await scene.rest(PAUSE_MS_MAX);
      const appended = await client
        .topic(TOPIC)
        .produce({ value }, { signal })
        .catch(() => undefined);
      if (appended === undefined || n % RECORDS_PER_REMOVAL !== 0) continue;
      await using operator = lab.operator(TOPIC);
      await operator
        .ask("DeleteBefore", { offset: appended.offset, partition: 0 })
        .catch(() => undefined);
    }
  };
  return {
    needs,
    run: () => Promise.all([expire(), untilCounted()]),
    judge() {
      count();
      for (const line of ["log", "archive"].flatMap((of) =>
        linesWith(lab, `${of}.merge-proof-failed`),
      )) {
        journal.violate("merge-unproven", line);
      }
      return Promise.resolve();
    },
  };
}
