/** Which releases the founders of a cluster run. Consecutive seeds take turns. */
export type History = "founded-current" | "founded-mixed" | "founded-oldest";

const HISTORIES: readonly History[] = ["founded-current", "founded-mixed", "founded-oldest"];
const FINALIZE_EVENTS = ["rollbacks", "rejections.missingServer", "finalizes"];

/** The required events of each history. A cluster that begins at the highest level has nothing to finalize. */
export const EVENTS_OF_HISTORY: Readonly<Record<History, readonly string[]>> = {
  "founded-current": [],
  "founded-mixed": FINALIZE_EVENTS,
  "founded-oldest": [...FINALIZE_EVENTS, "upgrades", "risesFromOldLevel"],
};

export function historyOf(seed: number): History {
  return HISTORIES[seed % HISTORIES.length] as History;
}
