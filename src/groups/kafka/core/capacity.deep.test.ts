/** The capacities in docs/reference/limits.md: those of one subject, with the names and bytes of Java's consumer. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Lab, subscription } from "./testing/lab.ts";

const GROUPS_MAX = 20_000;
const OFFSETS = Array.from({ length: 12 }, (_, partition) => ({
  topicId: 7,
  partition,
  offset: 1,
  leaderEpoch: 1,
  metadata: "",
}));
/** Version 3 of a subscription also has user data, owned partitions, a generation and a rack. */
const metadataOf = (topics: readonly string[]): Uint8Array =>
  Uint8Array.from([...subscription(...topics), ...new Uint8Array(14)]);
const assignmentOf = (partitions: number): Uint8Array => new Uint8Array(22 + 4 * partitions);

function join(lab: Lab, group: string, topics = ["orders"]): number {
  const metadata = metadataOf(topics);
  const protocols = ["range", "cooperative-sticky"].map((name) => ({ name, metadata }));
  return lab.join({
    group,
    version: 3,
    protocols,
    clientId: `consumer-${group}-1`,
    uuid: randomUUID(),
  });
}

/** The number of groups for which `add` succeeds. */
function count(add: (lab: Lab, group: string) => boolean): number {
  const lab = new Lab();
  lab.subject = "billing";
  let groups = 0;
  while (groups < GROUPS_MAX && add(lab, `billing-${String(groups).padStart(4, "0")}`)) groups++;
  return groups;
}

test("groups with offsets of 12 partitions", () => {
  const groups = count(
    (lab, group) => lab.committed(lab.commit("", -1, { group, offsets: OFFSETS })) === 0,
  );
  assert.equal(Math.floor(groups / 100) * 100, 6_800, String(groups));
});

test("the same with one member each", () => {
  const groups = count((lab, group) => {
    const { memberId } = lab.reply("join", join(lab, group));
    lab.sync(memberId, 1, { group, assignments: [{ memberId, assignment: assignmentOf(12) }] });
    return lab.committed(lab.commit(memberId, 1, { group, offsets: OFFSETS })) === 0;
  });
  assert.equal(Math.floor(groups / 100) * 100, 3_700, String(groups));
});

test("members of one group", () => {
  const fits = (members: number, topics: string[]): boolean => {
    const lab = new Lab(1_000);
    const requests = Array.from({ length: members }, () => join(lab, "billing-0001", topics));
    lab.pass(2_000);
    const joined = requests.map((request) => lab.reply("join", request));
    if (joined.some(({ errorCode }) => errorCode !== 0)) return false;
    const assignments = joined.map(({ memberId }) => ({ memberId, assignment: assignmentOf(1) }));
    lab.sync(joined[0]?.leader ?? "", 1, { group: "billing-0001", assignments });
    return lab.reply("sync").errorCode === 0;
  };
  assert.deepEqual([fits(2_000, ["orders"]), fits(2_001, ["orders"])], [true, false]);
  const ten = Array.from({ length: 10 }, (_, n) => `shop.orders.region-${n}`);
  assert.deepEqual([fits(1_250, ten), fits(1_300, ten)], [true, false]);
});
