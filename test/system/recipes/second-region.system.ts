import assert from "node:assert/strict";
import { test } from "node:test";

import { connect } from "../../../src/clients/node/index.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { until } from "../../support/until.ts";
import { untilArchived } from "../archive/lab.ts";
import { countNumbers, Regions } from "./regions.ts";

const NEEDS_MINIO = skipUnless(commandExists("minio"), "the program minio");

test("a second region continues from the archive of the first", NEEDS_MINIO, async (t) => {
  await using regions = await Regions.open();
  await using first = await regions.startFirst();
  {
    await using client = connect(first.addresses.join(","));
    const orders = client.topic("orders", { create: true });
    await orders.produce({ value: "billed" }, { dedupeId: "order-1" });
    await orders.consumer("billing", { follow: false }).run(() => undefined);
    await orders.produce({ value: "open" });
    await orders.produce({ value: "reminder" }, { id: "reminder", delayMs: 86_400_000 });
  }
  const { length: acknowledged } = await regions.loseFirst(first);
  await using second = await regions.failOver();
  const address = await second.ready;
  await using client = connect(address);
  const restored = await countNumbers(address);

  await t.test("only the newest records are lost, and new ones get their offsets", async () => {
    assert.ok(restored > 0 && restored < acknowledged, `${restored} of ${acknowledged}`);
    const { offset } = await client.topic("numbers").produce({ value: `${restored}` });
    assert.equal(offset, restored);
  });

  await t.test("groups, delayed records and dedupeIds are there", async () => {
    const orders = client.topic("orders");
    assert.ok((await orders.produce({ value: "billed" }, { dedupeId: "order-1" })).duplicate);
    assert.ok(await orders.tryCancel("reminder"));
    const handled: string[] = [];
    await orders.consumer("billing", { follow: false }).run((each) => handled.push(each.text()));
    assert.deepEqual(handled, ["open"]);
  });

  await t.test("the old cluster accepts appends, but only the new one archives", async () => {
    await Promise.all([0, 1].map((at) => first.run(at)));
    await until(() => [0, 1].some((at) => first.server(at).stderr.includes("archive.lost")));
    await using old = connect(first.addresses.slice(0, 2).join(","));
    const { offset } = await old.topic("numbers").produce({ value: "stray" });
    assert.equal(offset, acknowledged);
    await client.topic("orders").produce({ value: "new" });
    await untilArchived(address);
  });
});
