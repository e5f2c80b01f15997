/** A delayed record and a schedule are pending during each replacement of a server. */
import assert from "node:assert/strict";
import type { ScheduleOptions } from "../../../../src/clients/node/index.ts";
import { valuesIn } from "../../../support/stored-state.ts";
import { until } from "../../kafka/tools/until.ts";
import { retryOnRelease } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const MINUTE_MS = 60_000;
const LATER = { delayMs: 60 * MINUTE_MS };

export async function delays({ cluster, client }: Scene): Promise<Part> {
  for (const name of ["reminders", "reports"]) await client.createTopic(name);
  // The leader may not know the versions of all servers yet.
  await until("the schedule is accepted", () =>
    client.topic("reports").produce({ value: "report" }, { id: "all", cron: "* * * * *" }),
  );
  const released: string[] = [];
  return {
    /** Replaces the pending record of the last step by one that is due. The first `dedupeId` stays known. */
    async step() {
      const step = released.length;
      const value = `reminder ${step}`;
      const produce = (options: ScheduleOptions) =>
        retryOnRelease(cluster, () => client.topic("reminders").produce({ value }, options));
      const once = await produce({ ...LATER, id: "0", dedupeId: "first" });
      // In the first step, a retry can be a duplicate too. The count shows that the record is stored.
      assert.ok(once.duplicate || step === 0);
      const pending = await retryOnRelease(cluster, () => client.delayed("reminders"));
      assert.equal(pending.count, 1);
      await produce({ delayMs: 100, id: `${step}`, dedupeId: `due ${step}` });
      await produce({ ...LATER, id: `${step + 1}`, dedupeId: `later ${step}` });
      released.push(value);
      await until(`${value} is released`, async () =>
        (await valuesIn(client, "reminders")).find((each) => each === value),
      );
    },
    async compare(own) {
      assert.deepEqual(await valuesIn(own, "reminders"), released);
      for (const name of ["reminders", "reports"]) {
        const { count } = await retryOnRelease(cluster, () => own.delayed(name));
        assert.equal(count, 1, name);
      }
      const minutes: number[] = [];
      for await (const { timestampMs } of own.topic("reports").records()) {
        minutes.push(Math.floor(timestampMs / MINUTE_MS));
      }
      assert.deepEqual(minutes, [...new Set(minutes)], "no occurrence is repeated");
    },
  };
}
