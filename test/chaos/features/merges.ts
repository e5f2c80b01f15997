/**
 * The records of the other features lie between many that are soon removed, so the servers merge their segments, and
 * a server that was away or is replaced gets pieces. The other features judge what can be read afterwards.
 *
 * - merge-unproven: the proof of a merge has failed. No record is lost then, but a bug has nearly lost some.
 */
import { randomBytes } from "node:crypto";
import { createTopic } from "../load/operators.ts";
import { perMinute } from "../minimums.ts";
import { linesWith } from "../server-logs.ts";
import type { Part, Scene } from "./feature.ts";

const TOPIC = "expiring";
const RECORD_BYTES = 8 * 1024;
const PAUSE_MS_MAX = 400;
const RECORDS_PER_REMOVAL = 10;
const MERGES = "merges";
const PIECES = "pieces installed";
const PACK_MERGES = "merges of packs";

export async function merges(scene: Scene): Promise<Part> {
  const { lab, journal, signal } = scene;
  await createTopic(lab, TOPIC, 1);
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
    needs: {
      [MERGES]: perMinute(3),
      [PACK_MERGES]: perMinute(0.5),
      // A server that is away only briefly catches up from segments that are not merged yet.
      ...(scene.hasFault("replace") && { [PIECES]: perMinute(0.1) }),
    },
    counts: () => ({
      [MERGES]: linesWith(lab, "log.segments-merged").length,
      [PACK_MERGES]: linesWith(lab, "archive.packs-merged").length,
      [PIECES]: linesWith(lab, "replica.piece-installed").length,
    }),
    run: expire,
    judge() {
      for (const line of ["log", "archive"].flatMap((of) =>
        linesWith(lab, `${of}.merge-proof-failed`),
      )) {
        journal.violate("merge-unproven", line);
      }
      return Promise.resolve();
    },
  };
}
