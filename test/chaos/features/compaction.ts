/** A compacted topic with readers and a table. `load/compacted-partition.ts` has the rules. */
import {
  checkCompacted,
  checkOpenTable,
  COMPACTED_SETTINGS,
  keyReader,
  keyWriter,
} from "../load/compacted-clients.ts";
import { COMPACTED_TOPIC } from "../load/compacted-partition.ts";
import { createTopic } from "../load/operators.ts";
import type { Part, Scene } from "./feature.ts";

export async function compaction(scene: Scene): Promise<Part> {
  const { lab } = scene;
  const { compacted } = scene.histories;
  await createTopic(lab, COMPACTED_TOPIC, compacted.length, COMPACTED_SETTINGS);
  const client = lab.client();
  const table = await client.topic(COMPACTED_TOPIC).table({ onError: () => undefined });
  return {
    run: () =>
      Promise.all(
        compacted.flatMap((model) => [
          keyWriter(scene.load(model)),
          keyReader(scene.load(model), false),
          keyReader(scene.load(model), true),
        ]),
      ),
    async judge() {
      await checkOpenTable(client, table, compacted);
      await checkCompacted(lab, compacted);
    },
    close: () => table.close().then(() => client.close()),
  };
}
