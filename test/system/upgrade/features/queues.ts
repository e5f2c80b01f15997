/** Queues with jobs in every state, redrives, bulk cancellations and schedules. Each step continues those of the last. */
import { assertLevel9, continueLevel9, fillLevel9 } from "../../../fixtures/level-9.ts";
import type { Part, Scene } from "./feature.ts";

export async function queues({ cluster }: Scene): Promise<Part> {
  const all = cluster.addresses.join(",");
  let steps = 0;
  await fillLevel9(all, `-${steps}`, "allow");
  return {
    async step() {
      await continueLevel9(all, `-${steps}`);
      steps += 1;
      await fillLevel9(all, `-${steps}`, "allow");
    },
    compare: (_, address) => assertLevel9(`ipv4:${address}`, `-${steps}`),
  };
}
