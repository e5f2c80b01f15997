/** A consumer would raise the feature level and end the rollback to 0.2.0, so a mixed cluster rejects it. */
import assert from "node:assert/strict";
import type { ProglogError } from "../../../../src/clients/node/index.ts";
import type { Part, Scene } from "./feature.ts";

export function earlyConsumers({ cluster: { addresses } }: Scene): Part {
  return {
    async afterUpgrade(at, rest) {
      if (rest.length === 0) return;
      const url = `http://${addresses[at] ?? ""}/v1/work?topic=orders&group=workers`;
      const answer = await fetch(url, { method: "POST", body: '{"max_leases":1}' });
      const { error } = (await answer.json()) as { error: ProglogError };
      assert.match(error.message, /^consumers need a newer version of proglog on /);
      assert.equal(error.details["servers"]?.split(",").length, rest.length, error.message);
    },
  };
}
