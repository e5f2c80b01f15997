/**
 * Erases records of transactions, by offset and by key in turns, while consumers and Kafka's clients read
 * them. `load/ledger.ts` has the rules.
 */
import { below, hasCode } from "../../../src/base/index.ts";
import { PAYMENTS } from "../load/ledger.ts";
import { restAfterSearch } from "../load/pace.ts";
import { textIn } from "../load/readers.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const PAUSE_MS_MAX = 2_000;
/** An erasure by key also searches the other servers and the archive. */
const ERASURE_MS_MAX = 60_000;
const ERASED = "erased records of transactions";
const BY_KEY = "erased keys";
/**
 * A new leader does not resume an erasure, and searches get slower as the log grows. On a slow machine, they soon take
 * longer than a term lasts in a storm. The faults begin only after this wait, so that each run has an erased key.
 */
const FIRST_BY_KEY = {
  name: "the first erasure by key",
  timeoutsMs: ERASURE_MS_MAX,
  precedesFaults: true,
};

export function erasure(scene: Scene): Part {
  const { journal, waits, signal } = scene;
  const hasErasedKey = (): boolean => journal.countOf(BY_KEY) > 0;
  return {
    // The feature `appends` needs an erasure by offset.
    needs: { [BY_KEY]: perMinute(0.2), [ERASED]: perMinute(0.2, { atLeast: 0 }) },
    run: () =>
      Promise.all([
        erase(scene),
        waits.until(FIRST_BY_KEY, "the erasure of a key is unfinished", hasErasedKey, signal),
      ]),
  };
}

async function erase(scene: Scene): Promise<void> {
  const { lab, journal, signal } = scene;
  const { ledger } = scene.histories;
  const random = scene.random();
  await using operator = lab.operator(PAYMENTS, ERASURE_MS_MAX);
  await using client = lab.client();
  let isByKey = true;
  while (!signal.aborted) {
    await waitUnless(below(random, PAUSE_MS_MAX), signal);
    const erased = ledger.takeForErasure();
    if (erased === undefined) continue;
    const { key, partition, offset } = erased;
    const beganMs = performance.now();
    const erasing: Promise<unknown> = isByKey
      ? operator
          .ask("EraseKey", { key }, { signal })
          .then(({ records }) => ledger.checkErasedKey(erased, records))
      : operator.ask("EraseRecords", { partition, from: offset, to: offset + 1 }, { signal });
    const isAcknowledged = await erasing.then(
      () => true,
      () => false,
    );
    if (!isAcknowledged) continue;
    ledger.acknowledgeErasure(erased);
    try {
      const topic = client.topic(PAYMENTS, { partition });
      ledger.checkErased(erased, textIn(await topic.read(offset, { consistency: "linearizable" })));
    } catch (error) {
      // The topic keeps few records, so this one may have been deleted during a slow search.
      if (!hasCode(error, "OFFSET_OUT_OF_RANGE")) continue;
    }
    journal.count(isByKey ? BY_KEY : ERASED);
    isByKey = !isByKey;
    await restAfterSearch(beganMs, signal);
  }
}
