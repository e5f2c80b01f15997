import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { gapFigures, gapsOf, quantilesOf } from "../support/gap-figures.ts";
import { freezeLeaders, KINDS } from "./leader-freezes.ts";

const FREEZES = 10;
/** `docs/reference/client.md` promises this for appends, but not for workers. */
const APPEND_PAUSE_MS_MAX = 3_000;

export const proof: Proof = {
  name: "leader-freezes",
  title: "`kill -STOP` of the leader of three servers, and how long each kind of call pauses",
  parts: 2,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      const pausesMs = await freezeLeaders(folder, FREEZES, 100 + part);
      for (const kind of KINDS.filter((each) => each !== "worker")) {
        assert.ok(
          Math.max(...pausesMs[kind]) <= APPEND_PAUSE_MS_MAX,
          `${kind}: a pause exceeds ${APPEND_PAUSE_MS_MAX} ms: ${pausesMs[kind].map(Math.round).join(", ")}`,
        );
      }
      const figures = KINDS.flatMap((kind) => Object.entries(gapFigures(kind, pausesMs[kind])));
      return { freezes: FREEZES, ...Object.fromEntries(figures) };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    const pauses = KINDS.map((kind) => `${kind} ${quantilesOf(gapsOf(parts, kind))}`);
    return `${total(parts, "freezes")} freezes; pauses: ${pauses.join("; ")}`;
  },
};
