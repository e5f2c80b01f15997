/** L8: due background work finishes despite frequent elections. */
import { CALM, type Lab, script, type Script } from "./scripts.ts";
import { MIXED, STATE } from "./writers.ts";

const TERM_MS = 1_000;
/** Work that fits into one term must finish within this many. The first one may be used up by a longer round. */
const TERMS_MAX = 3;
const LARGE_KEYS = Array.from({ length: 30 }, (_, key) => key);
/** The copy of those keys takes more than four terms. */
const SLOW_COPIES = { ...CALM.limits, bytesPerSecond: 4_000, batchBytesMax: 700 };

/** Restarts all servers, so that the next leader knows only what is on its disk. */
async function nextTerm({ stage, play }: Lab): Promise<void> {
  const { cluster } = stage;
  for (const machine of cluster.machines) {
    cluster.crash(machine, "kill");
    cluster.restart(machine);
  }
  await play.until("a leader is elected", () => stage.leader !== undefined);
  await play.run(TERM_MS);
}

/** The round of the older topic takes longer than any term. A small topic becomes due again and again. */
export const frequentElections: Script = script(
  async (lab) => {
    const { stage, play, writers } = lab;
    const records = [...LARGE_KEYS, 0].map((key) => writers.value(key, 600));
    await play.answer(writers.append(STATE, records));
    const small = stage.ledger.named(MIXED);
    for (let round = 0; round < 3; round++) {
      const isWritten = await play.answer(
        writers.append(MIXED, [writers.value(1), writers.value(1)]),
      );
      play.expect("X2", isWritten === true, "an append of the script fails");
      const isCompacted = (): boolean => small.compactedTo === small.records.length;
      for (let terms = 0; terms < TERMS_MAX && !isCompacted(); terms++) await nextTerm(lab);
      play.expect("L8", isCompacted(), `a small round is still due after ${TERMS_MAX} terms`);
    }
    play.expect(
      "X2",
      stage.ledger.named(STATE).compactedTo === 0,
      "the large round fits into a term",
    );
    await lab.compacted();
  },
  { limits: SLOW_COPIES },
);
