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
 * Builds a pack from the archive's tail objects. This is needed if the log, short of disk space, has deleted entries
 * that were not in a pack yet (see `Hold`). The tail objects are then their only copy, and would be deleted as soon as
 * a later pack is added.
 *
 * Returns undefined if there are no tail objects or they are damaged, which leaves a gap in the archive. Throwing
 * instead would prevent all later entries from being archived too.
 */
export async function salvageTail(
  catalog: Catalog,
  { source, clock, random }: SalvageOptions,
): Promise<Pack | undefined> {
  const { store, signal, spoolDirectories } = catalog.ports;
  try {
    // The maintenance task may replace the last pack during this read. `Reading.run` then retries the callback.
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
