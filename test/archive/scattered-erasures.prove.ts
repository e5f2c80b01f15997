import { total } from "../prove/proof.ts";
import type { Figures, Proof } from "../prove/proof.ts";
import { eraseScattered } from "./scattered-erasures.ts";

async function run(): Promise<Figures> {
  const ends: (() => unknown)[] = [];
  const after = (end: unknown): void => void ends.push(end as () => unknown);
  try {
    // The eraser goes up to the limit for ranges in stored records.
    const sizes = { storedRangesMax: 50_000, segmentBytes: 4 * 1024 * 1024 };
    return await eraseScattered({ after }, { waves: 100, rangesPerWave: 5_000, ...sizes });
  } finally {
    for (const end of ends) await end();
  }
}

export const proof: Proof = {
  name: "erasures",
  title:
    "500,000 scattered erasures are accepted, and leave no content on any disk or in the archive",
  parts: 1,
  isInProcess: true,
  run,
  summary: (parts) => {
    const of = (name: string): number => Math.round(total(parts, name));
    return (
      `${of("ranges")} ranges in ${of("seconds")} s, none refused; the table had up to ${of("rememberedMax")}, ` +
      `and the longest call took ${of("longestErasureMs")} ms; no file had content ${of("cleanSeconds")} s after a follower returned`
    );
  },
};
