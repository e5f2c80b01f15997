/** How long following readers wait for acknowledged records, and writers for acknowledgements. `waits.ts` has the rules. */
import { ProglogError } from "../../../src/base/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import type { History } from "../load/history.ts";
import { textIn } from "../load/readers.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const RECORD = { name: "a fresh record" };
const APPEND = { name: "an acknowledgement" };
const FOLLOWED = "records received by following readers";
const LOOK_MS = 100;
/** New readers choose their servers while one of them is being repaired. */
const NEW_READER_MS = 2_000;

export function freshness(scene: Scene): Part {
  const { histories, waits, signal } = scene;
  const { acknowledged } = histories.default;
  const partitions = [histories.default, ...histories.topics];
  const newReaders = async (): Promise<void> => {
    while (!signal.aborted) await followAll(scene, partitions, "a new reader", NEW_READER_MS);
  };
  return {
    needs: { [FOLLOWED]: perMinute(100) },
    run: () =>
      Promise.all([
        followAll(scene, partitions, "a lasting reader", Infinity),
        newReaders(),
        waits.watchProgress(APPEND, "all writers of default wait", () => acknowledged.size, signal),
      ]),
  };
}

/** Ends after `stayMs`, but not while it waits for a record. */
async function followAll(
  scene: Scene,
  partitions: readonly History[],
  name: string,
  stayMs: number,
): Promise<void> {
  const { lab, journal, waits, signal } = scene;
  await using client = lab.client();
  const endMs = journal.nowMs + stayMs;
  const measure = async (history: History): Promise<void> => {
    const done = new AbortController();
    const reader = { name, next: Math.max(0, history.next - 1) };
    const following = follow(client, history, reader, done.signal);
    while (!signal.aborted && journal.nowMs < endMs) {
      const goal = history.next;
      const what = `${name} waits for offset ${goal - 1} of ${history.name}`;
      await waits.until(RECORD, what, () => reader.next >= goal, signal);
      await waitUnless(LOOK_MS, signal);
    }
    done.abort();
    await following;
  };
  await Promise.all(partitions.map(measure));
}

async function follow(
  client: Client,
  history: History,
  reader: { readonly name: string; next: number },
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      const options = { from: reader.next, follow: true, signal };
      for await (const record of history.on(client).records(options)) {
        if (record.offset !== reader.next) {
          history.violate(
            "S1",
            `${reader.name} received offset ${record.offset} instead of ${reader.next}`,
          );
        }
        history.saw(record.offset, textIn(record));
        reader.next = record.offset + 1;
        history.journal.count(FOLLOWED);
      }
    } catch (caught) {
      history.checkError(caught);
      const { code, details } = ProglogError.from(caught);
      const lowest = Number(details["lowest"]);
      if (code === "DATA_LOSS") history.violate("data-loss", `${reader.name}: ${String(caught)}`);
      else if (code === "OFFSET_OUT_OF_RANGE" && lowest > reader.next) reader.next = lowest;
    }
    await waitUnless(LOOK_MS, signal);
  }
}
