/** Every API lists the racks of the servers, and the Node client reads from its own rack. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { runCli } from "../support/server.ts";
import { startCluster, until } from "../support/cluster.ts";
import { hearing } from "../support/heard.ts";

const RACKS = ["east", "west", ""];

test("the status and the server list show racks, with a column only if a server has one", async (t) => {
  const cluster = await startCluster(t, 1);
  const [a] = cluster.agents;
  assert.ok(a);
  const commands = [["cluster", "status"], ["servers"]];
  const print = async (...words: string[]): Promise<string> =>
    (await runCli([...words, "--address", a.rpcAddress])).stdout;
  for (const command of commands) {
    assert.doesNotMatch(await print(...command), /rack/);
    assert.doesNotMatch(await print(...command, "--json"), /rack/);
  }

  const b = await cluster.start(1, { rack: "eu-west-1b" });
  await cluster.untilVoters(2);
  for (const command of commands) {
    const shown = await print(...command);
    for (const line of [/ rack$/m, /^a .* voter .* -$/m, /^b .* eu-west-1b$/m]) {
      assert.match(shown, line);
    }
    assert.match(await print(...command, "--json"), /"rack": ?"eu-west-1b"/);
  }
  for (const { rpcAddress } of [a, b]) {
    await using client = connect(`dns:${rpcAddress}`);
    const browser = connectOverHttp(`http://${rpcAddress}`);
    for (const listed of [
      (await client.servers()).servers,
      (await client.status()).members,
      (await browser.servers()).servers,
      (await browser.status()).members,
    ]) {
      assert.deepEqual(listed.map(({ rack }) => rack).sort(), ["eu-west-1b", undefined]);
    }
  }
});

test("a client reads from its rack, from another while its server is stopped, and then from its rack again", async (t) => {
  const reads = RACKS.map(() => 0);
  const cluster = await startCluster(t, 3, {
    settingsFor: (at) => ({ rack: RACKS[at] ?? "" }),
    optionsFor: (at) => ({
      observer: {
        ...hearing().observer,
        count: (name, amount = 1) => {
          if (name === "read_records_total") reads[at] = (reads[at] ?? 0) + amount;
        },
      },
    }),
  });
  const [a, b, c] = cluster.agents;
  assert.ok(a && b && c);
  await cluster.lead(a);
  await Promise.all([b, c].map(({ replica }) => replica.readBarrier()));
  await using client = connect(c.rpcAddress, { rack: "west" });
  await using records = client.records({ from: 0, follow: true });
  const senders = (): string => ["a", "b", "c"].filter((_, at) => reads[at] !== 0).join();
  /** Appends a record, and returns the servers that sent records until the stream had it. */
  const deliver = async (): Promise<string> => {
    reads.fill(0);
    const { offset } = await client.produce({ value: "x" });
    assert.equal((await records.next()).value?.offset, offset);
    return senders();
  };
  await until(async () => (await deliver()) === "b", "b delivers no records");

  for (const [words, env] of [
    [["--rack", "east"], { PROGLOG_RACK: "west" }],
    [[], { PROGLOG_RACK: "east" }],
  ] as const) {
    reads.fill(0);
    await runCli(["consume", "--address", c.rpcAddress, ...words], { env });
    assert.equal(senders(), "a");
  }

  await b.close();
  assert.equal(await deliver(), "c");
  await cluster.start(1);
  await until(async () => (await deliver()) === "b", "the stream does not return to b");
});
