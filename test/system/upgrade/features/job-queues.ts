/** Job ids, priorities, cancellations, receipts, backlog limits and quotas. Each step continues those of the last. */
import { assertLevel8, continueLevel8, fillLevel8 } from "../../../fixtures/level-8.ts";
import type { Part, Scene } from "./feature.ts";

export async function jobQueues({ cluster }: Scene): Promise<Part> {
  const all = cluster.addresses.join(",");
  let steps = 0;
  let jobs = await fillLevel8(all, `-${steps}`);
  return {
    async step() {
      await continueLevel8(all, jobs, `-${steps}`);
      steps += 1;
      jobs = await fillLevel8(all, `-${steps}`);
    },
    compare: (_, address) => assertLevel8(`ipv4:${address}`, jobs, `-${steps}`),
  };
}
