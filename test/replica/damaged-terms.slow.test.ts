/** Damage in a segment without an index file hides the terms of entries. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Consensus } from "../../src/cluster/replica/consensus/consensus.ts";
import { bytesOf, Cluster, DIRECTORY } from "./cluster.ts";
import type { Server } from "./cluster.ts";

const FIRST = `${DIRECTORY}/${"1".padStart(20, "0")}`;

/** Restarts a server without the bytes from the end of the value `kept` to the value `lost`. */
async function restartWithout(
  cluster: Cluster,
  server: Server,
  kept: string,
  lost: string,
): Promise<void> {
  cluster.crash(server, { keep: "all" });
  const bytes = Buffer.from(server.disk.medium.bytes(`${FIRST}.log`));
  const from = bytes.indexOf(kept) + kept.length + 1;
  server.disk.medium.overwrite(`${FIRST}.log`, from, new Uint8Array(bytes.indexOf(lost) - from));
  await server.disk.unlink(`${FIRST}.index`);
  await cluster.open(server);
}

function appendUncommitted({ running }: Server, value: string): void {
  running.appends.append({ value: bytesOf(value) }).catch(() => undefined);
}

for (const isRepaired of [false, true]) {
  test(`a leader's ${isRepaired ? "repaired" : "damaged"} entries do not match those of a deposed leader`, async () => {
    await using cluster = await Cluster.start();
    const deposed = await cluster.leader();
    await cluster.append(deposed, "shared");
    await cluster.caughtUp(deposed);
    cluster.isolate(deposed.id);
    // Like the first entry of the next term, this one takes no offset.
    deposed.running.appends.createProducer("p").catch(() => undefined);
    await cluster.run(5);
    appendUncommitted(deposed, "stale");
    const others = cluster.servers.filter((each) => each !== deposed);
    const second = await cluster.leader(...others.map(({ id }) => id));
    const third = others.find((each) => each !== second) ?? assert.fail();
    await cluster.append(second, "fresh");
    assert.equal(second.opened.lastIndex, deposed.opened.lastIndex);
    for (let i = 0; i < 10; i++) await cluster.append(second, "v".repeat(1_000));

    cluster.lose = ({ kind }) => !isRepaired && kind === "fetchedEntries";
    await restartWithout(cluster, third, "shared", "fresh");
    if (isRepaired) await cluster.until(() => !third.running.repair.isNeeded());
    second.running.consensus.transferLeadership(third.id);
    await cluster.leader(third.id);
    cluster.heal();
    await cluster.run(500);
    cluster.lose = () => false;
    await cluster.caughtUp(third);
    assert.deepEqual((await cluster.readAll(deposed)).slice(0, 2), ["shared", "fresh"]);
  });
}

test("a follower learns the terms of a sealed segment when it is repaired", async () => {
  await using cluster = await Cluster.start();
  const first = await cluster.leader();
  const second = cluster.servers.find((each) => each !== first) ?? assert.fail();
  for (const value of ["kept", "old"]) await cluster.append(first, value);
  const { lastIndex } = first.opened;
  const knownTerm = (): number | undefined =>
    (first.running.consensus as Consensus).termAt(lastIndex);
  const term = knownTerm();
  first.running.consensus.transferLeadership(second.id);
  await cluster.append(await cluster.leader(second.id), "fresh");
  for (let i = 0; i < 10; i++) await cluster.append(second, "v".repeat(1_000));
  await restartWithout(cluster, first, "kept", "fresh");
  assert.notEqual(knownTerm(), term);
  await cluster.until(() => knownTerm() === term);
});

test("a replica that has lost the terms of uncommitted entries starts as damaged", async () => {
  await using cluster = await Cluster.start();
  const leader = await cluster.leader();
  cluster.isolate(leader.id);
  for (const value of ["kept", "lost", "v".repeat(3_000), "v".repeat(3_000), "last"]) {
    appendUncommitted(leader, value);
    await cluster.run(5);
  }
  await restartWithout(cluster, leader, "kept", "lost");
  assert.ok(leader.running.status.damaged);
  cluster.heal();
  await cluster.until(() => !leader.running.status.damaged);
});
