/** Backups of three servers under load, and a new cluster from each kind. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { assertSame, contentsOf, groupsOf } from "./contents.ts";
import type { Contents } from "./contents.ts";
import { Lab } from "./lab.ts";
import { assertGroupsResume, Shop, SHOP_FLAGS } from "./shop.ts";

const BACKUPS = 3;
const ROUNDS_BETWEEN = 40;
const MARKER = "a-secret-that-is-erased";

interface Taken {
  readonly contents: Contents;
  readonly ends: ReadonlyMap<string, number>;
}

/** The commits of both groups lie between those before and after the backup. */
function assertCommitsBetween(...[before, found, after]: readonly Contents["groups"][]): void {
  for (const [group, commits] of Object.entries(before ?? {})) {
    for (const [partition, least] of Object.entries(commits)) {
      const [committed, most] = [found, after].map((each) => each?.[group]?.[partition] ?? 0);
      const text = `${group} ${partition}: ${least} <= ${committed} <= ${most}`;
      assert.ok((least ?? 0) <= (committed ?? 0) && (committed ?? 0) <= (most ?? 0), text);
    }
  }
}

async function run(): Promise<Figures> {
  await using lab = await Lab.open();
  const options = { flags: SHOP_FLAGS, hasKafka: true };
  await using cluster = await ClusterProcesses.start({ folder: lab.newDirectory(), ...options });
  const address = cluster.addresses.join(",");
  const nightly = lab.location("nightly");
  await using client = connect(address);
  await client.createTopic("people");
  for (const value of ["before", MARKER, "after"]) await client.topic("people").produce({ value });
  await using shop = await Shop.open(address, cluster.kafkaAddresses);

  const taken: Taken[] = [];
  for (let number = 0; number < BACKUPS; number++) {
    await shop.progress(ROUNDS_BETWEEN);
    const { ends } = shop;
    const before = await groupsOf(address);
    // Each server has other segment boundaries, and followers answer too.
    await lab.run("backup", nightly, "--address", `ipv4:${cluster.addresses[number % 3] ?? ""}`);
    const after = await groupsOf(address);
    const contents = await lab.restoredContents(nightly);
    assertCommitsBetween(before, contents.groups, after);
    taken.push({ contents, ends });
  }
  const tar = join(lab.folder, "whole.tar");
  const { ends } = shop;
  await lab.run("backup", tar, "--address", address);
  await shop.stop();

  // Two servers join the backup that was taken under load.
  const folder = lab.newDirectory();
  await lab.run("restore", tar, "--data-dir", join(folder, "server-0"));
  await using second = await ClusterProcesses.start({ folder, ...options });
  const [first, ...others] = await Promise.all(second.addresses.map(contentsOf));
  const contents = first ?? assert.fail();
  let records = 0;
  for (const other of others) records += assertSame(other, contents);
  for (const each of [...taken, { contents, ends }]) {
    records += shop.assertPart(each.contents, each.ends);
  }
  await second.end(0, "SIGKILL");
  await assertGroupsResume(second.addresses.join(","), second.kafkaAddresses, contents);

  assert.notDeepEqual(await lab.objectsWith(nightly, MARKER), []);
  await lab.run("cluster", "erase", "1", "--topic", "people", "--address", address);
  await lab.run("backup", nightly, "--address", address);
  assert.deepEqual(await lab.objectsWith(nightly, MARKER), []);
  await lab.run("archive", "verify", nightly);
  const original = await contentsOf(cluster.addresses[0] ?? "");
  records += assertSame(await lab.restoredContents(nightly), original);
  return { backups: BACKUPS + 2, records, deletions: shop.deletions };
}

export const proof: Proof = {
  name: "archive-backup",
  title: "backups under load restore offsets, records and groups of one point in time",
  parts: 1,
  run,
  summary: (parts) =>
    `${total(parts, "backups")} backups during ${total(parts, "deletions")} rounds of deletions; ` +
    `${total(parts, "records")} restored records compared; both groups resumed; no object has the erased text`,
};
