/** Each step registers a schema through another server. All schemas keep their ids. */
import assert from "node:assert/strict";
import { Ledger } from "../../../schemas/ledger.ts";
import { RegistryApi } from "../../../schemas/registry-api.ts";
import { until } from "../../kafka/tools/until.ts";
import type { Part, Scene } from "./feature.ts";

export function schemas({ cluster: { addresses } }: Scene): Part {
  const violations: string[] = [];
  const ledger = new Ledger((message) => violations.push(message));
  const apiAt = (at: number) => new RegistryApi(addresses[at % addresses.length] ?? "");
  let steps = 0;
  return {
    async step() {
      const step = steps++;
      const before = ledger.acknowledged;
      await until("a schema is registered", async () => {
        await ledger.register(apiAt(step), apiAt(step + 1));
        return ledger.acknowledged > before || undefined;
      });
    },
    async compare(_, address) {
      await ledger.compare(new RegistryApi(address));
      assert.deepEqual(violations, []);
    },
  };
}
