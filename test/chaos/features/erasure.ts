/** Erases records of transactions while consumers and Kafka's clients read them. `load/ledger.ts` has the rules. */
import { below } from "../../../src/base/index.ts";
import { PAYMENTS } from "../load/ledger.ts";
import { textIn } from "../load/readers.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const PAUSE_MS_MAX = 2_000;
const ERASED = "erased records of transactions";

export function erasure(scene: Scene): Part {
  return { needs: [ERASED], run: () => erase(scene) };
}

async function erase(scene: Scene): Promise<void> {
  const { lab, journal, signal } = scene;
  const { ledger } = scene.histories;
  const random = scene.random();
  await using operator = lab.operator(PAYMENTS);
  await using client = lab.client();
  while (!signal.aborted) {
    await waitUnless(below(random, PAUSE_MS_MAX), signal);
    const erased = ledger.takeForErasure();
    if (erased === undefined) continue;
    const { partition, offset } = erased;
    const record = await operator
      .ask("EraseRecords", { partition, from: offset, to: offset + 1 })
      .then(() =>
        client.topic(PAYMENTS, { partition }).read(offset, { consistency: "linearizable" }),
      )
      .catch(() => undefined);
    if (record === undefined) continue;
    ledger.checkErased(erased, textIn(record));
    journal.count(ERASED);
  }
}
