import assert from "node:assert/strict";
import { test } from "node:test";
import { usageOf } from "../../test/support/client-usage.ts";
import { ODD_NAME } from "../../test/support/consumer-groups.ts";
import { runCli } from "../../test/support/server.ts";
import { connect } from "#clients/browser";
import { startTestServer } from "#clients/test-server";
import { ClientTable } from "../server/service/index.ts";

test("an operator sets, lists and deletes quotas", async () => {
  await using server = await startTestServer();
  const run = (...args: string[]) => runCli(["quota", ...args, "--address", server.address]);
  const set = await run("set", "--user", "ann", "--producer-byte-rate", "10MiB/s");
  assert.equal(set.stdout, 'user "ann" now has producer_byte_rate 10.0 MiB/s\n');
  await run("set", "--user", "ann", "--consumer-byte-rate", "2KB");
  const odd = await run(
    "set",
    "--default-user",
    "--client-id",
    ODD_NAME,
    "--consumer-byte-rate",
    "1",
  );
  const { stdout } = await run("list");
  assert.match(stdout, /^user .*\n\(default\) .* 1 bytes\/s\nann +- +10.0 MiB\/s +2.0 KiB\/s\n$/);
  assert.ok(!(stdout + odd.stdout).includes("\u001b"));

  const deleted = await run("delete", "--user", "ann", "--producer-byte-rate");
  assert.equal(deleted.stdout, 'deleted producer_byte_rate of user "ann"\n');
  await run("delete", "--default-user", "--client-id", ODD_NAME);
  assert.equal((await run("list", "--json")).stdout, '{"user":"ann","consumer_byte_rate":2000}\n');

  for (const [args, message] of [
    [["delete", "--user", "bob"], /there is no such quota for user "bob"/],
    [["set", "--user", "ann"], /specify --producer-byte-rate/],
    [["set", "--producer-byte-rate", "1"], /specify --user/],
    [["set", "--user", "ann", "--producer-byte-rate", "0"], /must be positive/],
    [["set", "--user", "ann", "--producer-byte-rate", "10Mb/s"], /looks like bits/],
    [["set", "--user", "", "--client-id", "a", "--producer-byte-rate", "1"], /must not be empty/],
    [["set", "--user", "a".repeat(256), "--producer-byte-rate", "1"], /at most 255 characters/],
  ] as const) {
    const { code, stderr } = await run(...args);
    assert.notEqual(code, 0);
    assert.match(stderr, message);
  }
});

test("both tables quote ids that look like a marker or have outer spaces", async (t) => {
  await using server = await startTestServer();
  const ids = ["-", "app "];
  t.mock.method(ClientTable.prototype, "list", () => ids.map((id) => usageOf(id, 1)));
  for (const clientId of ids) await server.client().setQuota({ clientId, producerByteRate: 4_096 });
  for (const command of [["clients"], ["quota", "list"]]) {
    const { stdout } = await runCli([...command, "--address", server.address]);
    for (const id of ids) assert.ok(stdout.includes(` "${id}" `), stdout);
  }
});

test("both clients change quotas, and reject ambiguous options", async () => {
  await using server = await startTestServer();
  for (const client of [server.client(), connect(server.httpUrl)]) {
    await client.setQuota({
      defaultClientId: true,
      producerByteRate: 1e9,
      consumerByteRate: 2 ** 63,
    });
    await client.setQuota({ defaultClientId: true, producerByteRate: null });
    assert.deepEqual(await client.quotas(), [{ defaultClientId: true, consumerByteRate: 2 ** 63 }]);
    await client.deleteQuota({ defaultClientId: true });
    assert.deepEqual(await client.quotas(), []);
    for (const options of [
      { user: "ann" },
      { user: "ann", producerByteRate: 0 },
      { user: "ann", defaultUser: true, producerByteRate: 1 },
      { user: "", clientId: "app", producerByteRate: 1 },
      { producerByteRate: 1 },
    ]) {
      await assert.rejects(client.setQuota(options), { code: "INVALID_ARGUMENT" });
    }
  }
  for (const rate of [
    '"producer_byte_rate":-1',
    '"producer_byte_rate":1.5',
    '"request_percentage":1',
  ]) {
    const body = `{"quotas":[{"user":"ann","consumer_byte_rate":1,${rate}}]}`;
    assert.equal(
      (await fetch(`${server.httpUrl}/v1/quotas`, { method: "POST", body })).status,
      400,
      rate,
    );
  }
});

test("the list of clients escapes their ids, and says that it is cut", async (t) => {
  await using server = await startTestServer();
  const usages = [usageOf(ODD_NAME, 2_048, ["orders"]), usageOf("quiet", 1)];
  t.mock.method(ClientTable.prototype, "list", () => usages);
  await server.client().setQuota({ clientId: ODD_NAME, producerByteRate: 4_096 });
  const { stdout, stderr } = await runCli(["clients", "--limit", "1", "--address", server.address]);
  assert.match(
    stdout,
    /^principal .*\nanonymous .* 2.0 KiB\/s .* 3 ms\/s +4.0 KiB\/s in +orders\n$/,
  );
  assert.ok(!stdout.includes("\u001b"));
  assert.match(stderr, /showing the busiest 1 of 2 clients/);
  const { clients } = await connect(server.httpUrl).clients();
  assert.deepEqual(clients, (await server.client().clients()).clients);
  assert.equal(clients[0]?.clientId, ODD_NAME);
});
