import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "#clients/test-server";
import { runCli } from "../../test/support/server.ts";

test("the commands find, move, release and cancel pending records, and say what happens to them", async () => {
  await using server = await startTestServer({ topics: ["jobs"] });
  const cli = (args: string, input = "") =>
    runCli([...args.split(" "), "--address", server.address], { input });
  const run = async (args: string, input = ""): Promise<string> => {
    const { code, stdout, stderr } = await cli(args, input);
    assert.equal(code, 0, stderr);
    return stdout + stderr;
  };
  const jobs = server.client().topic("jobs");
  const ids = Array.from({ length: 520 }, (_, at) => `r${at}`);
  await Promise.all(ids.map((id) => jobs.produce({ value: id }, { id, delayMs: 3_600_000 })));
  await run("produce --topic jobs --id report --cron @yearly --overlap skip", "totals\n");
  await run("topic reschedule jobs report --delay 30d");
  const binary = { key: "k", value: Uint8Array.of(0xff), headers: { h: "1" } };
  await jobs.produce(binary, { id: "binary", delayMs: 7_200_000 });

  const idsIn = (text: string): string[] => text.match(/(?<="id":")\w+/g) ?? [];
  const first = await run("topic pending jobs --limit 510 --json");
  const rest = await run(`topic pending jobs --json --after ${/"next":"(.*)"/.exec(first)?.[1]}`);
  assert.deepEqual([idsIn(first).length, idsIn(first + rest)], [510, [...ids, "binary", "report"]]);
  assert.match(
    await run("topic schedules jobs"),
    /^due .*\n\S+ +report +@yearly UTC, overlap skip +- +totals\n$/,
  );
  assert.match(
    await run("topic describe jobs"),
    /522 delayed records \(1 schedule among them\); the next 100:/,
  );
  assert.match(
    await run("topic pending jobs binary --json"),
    /"key":"k","value_base64":"\/w==","headers":\[{"key":"h","value":"1"}\]/,
  );
  assert.match(await run("topic pending jobs r7"), /^r7 is due at [^]*\nvalue: r7\n$/);

  await run("topic reschedule jobs r7 --delay 2d");
  assert.ok(Number((await jobs.pending("r7"))?.at) > Date.now() + 86_400_000);
  assert.equal(await run("topic release jobs r7"), "r7 was released\n");
  assert.equal(await run("consume --topic jobs"), "r7\n");
  for (const command of ["pending jobs r7", "release jobs r7", "reschedule jobs r7 --delay 1h"]) {
    const { code, stderr } = await cli(`topic ${command}`);
    assert.deepEqual([code, stderr.includes("jobs has no pending record r7")], [1, true]);
  }
  assert.match(await run("topic cancel jobs r7 --json"), /"was_pending":false/);
  assert.match(
    await run("topic cancel jobs r8"),
    /r8 is no longer pending in jobs: it was removed/,
  );

  const left = "520 delayed records \\(1 schedule among them\\)";
  assert.match(await run("log export --topic jobs"), new RegExp(`the export omits ${left}`));
  assert.match(await run("topic truncate jobs"), new RegExp(`jobs still has ${left}`));
  assert.match(await run("topic delete jobs"), new RegExp(`deleted with it: ${left}`));

  await (await server.client().queue("ticks")).schedule("tick", 1, { everyMs: 60_000 });
  for (const command of ["schedules ticks", "pending ticks tick"]) {
    assert.match(await run(`topic ${command}`), / every 60000 ms, overlap wait\s/);
  }
});

test("the commands reject a delayed job's job id, and name the id that works", async () => {
  await using server = await startTestServer({ topics: ["jobs"] });
  const cli = (args: string) => runCli(["topic", ...args.split(" "), "--address", server.address]);
  const jobs = server.client().topic("jobs");
  const { id } = await jobs.produce({ value: "pay" }, { jobId: "cart-7", delayMs: 3_600_000 });

  for (const command of ["pending", "release", "cancel"]) {
    const { code, stderr } = await cli(`${command} jobs cart-7`);
    assert.equal(code, 1, command);
    assert.ok(stderr.includes(`needs the id of its record: use ${id}`), stderr);
  }
  assert.match((await cli(`cancel jobs ${id}`)).stdout, /it was removed/);
  assert.equal((await cli("cancel jobs cart-7")).code, 0);
});
