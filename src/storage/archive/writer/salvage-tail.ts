import type { Clock, Random } from "#base";
import type { Catalog } from "../catalog/catalog.ts";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import type { Pack } from "../packs/pack.ts";
import type { PackSource } from "../packs/source.ts";
import { Reading } from "../restore/reading.ts";
import { packOfTail } from "./pack-run.ts";

interface SalvageOptions {
  readonly source: PackSource;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Makes a pack from the stored tail, for entries that the log has deleted after its hold ended.
 * Without it, the next pack would replace their only copy.
 *
 * Undefined if the tail is empty or damaged. The archive then gets a gap, because an error would
 * keep all later entries from it too.
 */
export async function salvageTail(
  catalog: Catalog,
  { source, clock, random }: SalvageOptions,
): Promise<Pack | undefined> {
  const { store, signal, spoolDirectories } = catalog.ports;
  try {
    // The maintenance may replace the last pack meanwhile. A `Reading` then begins again.
    const reading = await Reading.open({ store, clock, random, signal, giveUpAfterMs: 0 });
    return await reading.run(async () => {
      const { packs, tail } = reading.view;
      const last = packs.at(-1);
      if (last?.after.index !== catalog.head.packsEnd || tail.length === 0) return undefined;
      return packOfTail(reading, last, tail, source.newState(), { spoolDirectories });
    });
  } catch (error) {
    undefinedIfDamaged(error);
    return undefined;
  }
}
