/** Three servers of version 0.1.0 are upgraded under load, go back, and are upgraded again. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { makeFolder, runProgram } from "../../support/program.ts";
import { AgentProcess } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import {
  assertRejectsDirectory,
  installRelease,
  PRESENT,
  replaceAll,
  VersionClient,
} from "./upgrade.ts";

/** Small segments, so that each version opens finished ones of the other. */
const FLAGS = ["--segment-bytes", "64KiB"];
const PLACES = [0, 1, 2] as const;

/** Resolves when the clients of both versions have appended more records. */
type Progress = () => Promise<void>;

test("a cluster of 0.1.0 is upgraded, and can go back until it has a topic", async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder, "0.1.0");
  await using cluster = await ClusterProcesses.start({ folder, flags: FLAGS, main: released.main });

  const addressOf = (at: number): string => cluster.addresses[at] ?? assert.fail();
  const proglog = (...args: readonly string[]): string =>
    runProgram(process.execPath, [PRESENT.main, ...args]);
  const createTopic = (address: string): string =>
    proglog("topic", "create", "orders", "--address", address);
  /** A server of 0.1.0 does not know topics: as the leader it would delete records of `default`. */
  const deleteInTopic = (address: string): string =>
    proglog("cluster", "delete-before", "100", "--topic", "orders", "--address", address);

  const term = async (): Promise<number> => {
    await using client = new ClusterClient(cluster.addresses.join(","));
    return (await client.ask("GetStatus", {})).term;
  };

  /** Replaces all servers while clients of both versions use the log. None of their calls may fail. */
  const underLoad = async (name: string, work: (progress: Progress) => Promise<void>) => {
    const { addresses } = cluster;
    await using old = new VersionClient(released, addresses, `old client, ${name}`);
    await using present = new VersionClient(
      PRESENT,
      addresses,
      `present client, ${name}`,
      released,
    );
    const clients = [old, present];
    const before = await term();
    await work(async () => {
      await Promise.all(clients.map((client) => client.progress()));
    });
    await Promise.all(clients.map((client) => client.finish()));
    // Only the leader's stop needs an election. A busy machine can cause others, which end plain appends.
    if ((await term()) === before + 1) {
      assert.deepEqual([old.unknown, present.unknown], [0, 0], "appends with an unknown outcome");
    }
    await cluster.untilEven();
    const [first, ...others] = await Promise.all(PLACES.map((at) => valuesAt(cluster.only(at))));
    for (const other of others) assert.deepEqual(other, first, "all servers have the same log");
  };

  await t.test("an upgrade loses no call, and topics wait for the last server", async () => {
    await underLoad("upgrade", async (progress) => {
      await replaceAll(cluster, PRESENT, progress, (at, rest) => {
        const [older] = rest;
        if (older === undefined) return;
        const names = rest.toSorted().map((each) => `server-${each}`);
        const message = new RegExp(`newer version of proglog on ${names.join(", ")}: upgrade`);
        assert.throws(() => createTopic(addressOf(at)), { message });
        assert.throws(() => deleteInTopic(addressOf(at)), /newer version|no topic "orders"/);
        assert.throws(() => createTopic(addressOf(older)), /an earlier version of proglog/);
      });
    });
  });

  await t.test("the way back loses no call", async () => {
    await underLoad("way back", (progress) => replaceAll(cluster, released, progress));
  });

  await t.test("clients of 0.1.0 continue to use default after a topic was created", async () => {
    await underLoad("topics", async (progress) => {
      await replaceAll(cluster, PRESENT, progress);
      assert.match(createTopic(cluster.addresses.join(",")), /orders was created/);
      await progress();
    });
  });

  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    await t.test(`after a topic was created and ${signal}, 0.1.0 rejects the data`, async () => {
      const at = ((await cluster.leader()) + 1) % cluster.count;
      await cluster.end(at, signal);
      await assertRejectsDirectory(cluster, at, released);
      cluster.install(at, PRESENT.main);
      await cluster.run(at);
    });
  }

  await t.test("default can be copied to a new cluster of 0.1.0", async () => {
    const dataDir = join(folder, "mirror");
    await using server = new AgentProcess({ dataDir, main: released.main });
    const to = await server.ready;
    proglog("mirror", "--until-end", "--from", cluster.addresses.join(","), "--to", to);
    assert.deepEqual(await valuesAt(connect(to)), await valuesAt(cluster.only(0)));
  });

  await t.test("default can be exported, and imported by 0.1.0", async () => {
    const wanted = await valuesAt(cluster.only(0));
    assert.equal(await cluster.end(0, "SIGTERM"), 0);
    const dataDir = join(folder, "imported");
    const copy = '"$0" "$1" log export "$2" | "$0" "$3" log import --data-dir "$4"';
    const parts = [process.execPath, PRESENT.main, cluster.dataDir(0), released.main, dataDir];
    runProgram("sh", ["-c", copy, ...parts]);
    await using server = new AgentProcess({ dataDir, main: released.main });
    assert.deepEqual(await valuesAt(connect(await server.ready)), wanted);
  });
});

/** The values of all records of `default`. Closes the client. */
async function valuesAt(client: Client): Promise<string[]> {
  const values: string[] = [];
  for await (const record of client.records()) values.push(record.text());
  await client.close();
  return values;
}
