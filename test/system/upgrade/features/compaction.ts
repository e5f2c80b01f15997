/** A round of compaction removes a record between any two replacements of a server. */
import assert from "node:assert/strict";
import { valuesIn } from "../../../support/stored-state.ts";
import { FREQUENT_ROUNDS, untilCompacted } from "../../support/compaction.ts";
import type { Part, Scene } from "./feature.ts";

export async function compaction({ client }: Scene): Promise<Part> {
  const settings = { "cleanup.policy": "compact", ...FREQUENT_ROUNDS };
  await client.createTopic("stock", { settings });
  const kept: string[] = [];
  return {
    async step() {
      const step = kept.length;
      await using producer = client.topic("stock").producer();
      for (const value of [`old ${step}`, `new ${step}`]) {
        await producer.send({ key: `item ${step}`, value });
      }
      await producer.flush();
      kept.push(`new ${step}`);
      await untilCompacted(client, "stock");
    },
    compare: async (own) => assert.deepEqual(await valuesIn(own, "stock"), kept),
  };
}
