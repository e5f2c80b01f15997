/** A request for a partition that does not exist never falls back to partition 0. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { runCli } from "../support/server.ts";

const COMMANDS = [
  ["cluster", "delete-before", "3"],
  ["cluster", "erase", "1"],
  ["produce", "--value", "more"],
  ["consume"],
];

for (const name of ["default", "orders"]) {
  test(`commands for partition 7 of ${name} fail, and leave partition 0 as it is`, async () => {
    await using server = await startTestServer();
    await using client = connect(server.address);
    const topic = name === "default" ? client : client.topic(name, { create: true });
    for (const value of ["a", "b", "c", "d"]) await topic.produce({ value });
    for (const command of COMMANDS) {
      const where = ["--topic", name, "--partition", "7", "--address", server.address];
      const { code, stderr } = await runCli([...command, ...where]);
      assert.notEqual(code, 0, command.join(" "));
      assert.match(stderr, /has no partition 7; it has 1/, command.join(" "));
    }
    const values: (string | null)[] = [];
    for await (const record of topic.records({ from: "start" })) values.push(record.text());
    assert.deepEqual(values, ["a", "b", "c", "d"]);
  });
}
