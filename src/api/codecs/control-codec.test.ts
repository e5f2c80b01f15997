import assert from "node:assert/strict";
import { test } from "node:test";
import type { ControlMethods } from "#base";
import { CONTROL_METHODS } from "./control-codec.ts";

test("requests and answers about consumer groups are decoded as they were encoded", () => {
  const { ListGroups, DescribeGroup, ResetGroup, DeleteGroup } = CONTROL_METHODS;
  const log = "";
  for (const after of [undefined, "", "é 🍏"]) {
    const request = { prefix: "a", after, limit: 7, log };
    assert.deepEqual(ListGroups.decodeRequest(ListGroups.encodeRequest(request)), request);
  }
  const figures = {
    members: 0,
    lagRecords: 2 ** 53 - 1,
    sizeBytes: 55,
    waitingLanes: 1,
    deadRecords: 2,
  };
  const groups = (["kafka", "consumer"] as const).map((kind) => ({
    name: "",
    kind,
    state: "Empty",
    owner: "shop",
    ...figures,
  }));
  const page = { groups, more: true };
  assert.deepEqual(ListGroups.decodeResponse(ListGroups.encodeResponse(page)), page);

  for (const codec of [DescribeGroup, DeleteGroup]) {
    const request = { group: "a\n", log };
    assert.deepEqual(codec.decodeRequest(codec.encodeRequest(request)), request);
  }
  const details: ControlMethods["DescribeGroup"]["response"] = {
    name: "g",
    kind: "consumer",
    state: "Stable",
    protocolType: "consumer",
    lagRecords: 2,
    omitted: 3,
    // An empty text and null are different.
    members: ["", null].map((instanceId) => ({
      id: "m",
      instanceId,
      clientId: "",
      clientHost: "h",
    })),
    partitions: [0, null].map((committed) => ({
      topic: "t",
      partition: 1,
      committed,
      end: 2,
      lagRecords: committed,
      member: null,
      problem: committed === null ? null : "damaged",
    })),
    topics: (["key", "partition", "none"] as const).map((order) => ({
      topic: "t",
      order,
      workers: ["w"],
      lagRecords: 1,
      leasedRecords: 2,
      waitingLanes: 3,
      deadTopic: "t.g.dead",
      deadRecords: 4,
      skippedRecords: 5,
      lanes: ["", null].map((worker) => ({
        partition: 1,
        offset: 2 ** 40,
        redriven: worker === null,
        worker,
        failures: 2,
        expiries: 3,
        waitMs: 4,
        ageMs: 5,
        error: "e",
      })),
    })),
  };
  assert.deepEqual(DescribeGroup.decodeResponse(DescribeGroup.encodeResponse(details)), details);

  for (const to of ["start", "end", 0, 7, new Date(0), new Date(1_000)] as const) {
    for (const partition of [undefined, 0]) {
      const request = { group: "g", topic: "t", partition, to, order: undefined, log };
      assert.deepEqual(ResetGroup.decodeRequest(ResetGroup.encodeRequest(request)), request);
    }
  }
  const partitions = [0, null].map((oldOffset) => ({ partition: 0, oldOffset, newOffset: 5 }));
  const reset = ResetGroup.decodeResponse(ResetGroup.encodeResponse({ topic: "t", partitions }));
  assert.deepEqual(reset, { topic: "t", partitions });
  const reorder = {
    group: "g",
    topic: "",
    partition: undefined,
    to: undefined,
    order: "none",
    log,
  } as const;
  assert.deepEqual(ResetGroup.decodeRequest(ResetGroup.encodeRequest(reorder)), reorder);
});

test("a reset without a valid position is refused", () => {
  const { ResetGroup, DeleteGroup } = CONTROL_METHODS;
  const request = { group: "g", topic: "t", log: "" };
  const invalid = { code: "INVALID_ARGUMENT" };
  for (const to of [-1, 0.5, new Date(NaN)]) {
    assert.throws(() => ResetGroup.encodeRequest({ ...request, to }), invalid);
  }
  const withoutPosition = DeleteGroup.encodeRequest(request);
  assert.throws(() => ResetGroup.decodeRequest(withoutPosition), invalid);
});

test("a skip names an offset, and a reset a known order", () => {
  const { SkipRecord, RedriveGroup, ResetGroup } = CONTROL_METHODS;
  const group = { group: "g", topic: "t", log: "" };
  const request = { partition: 0, offset: 0, redriven: true, ...group };
  assert.deepEqual(SkipRecord.decodeRequest(SkipRecord.encodeRequest(request)), request);
  const invalid = { code: "INVALID_ARGUMENT" };
  for (const wrong of [{ offset: -1 }, { offset: NaN }, { partition: 2 ** 32 }]) {
    assert.throws(() => SkipRecord.encodeRequest({ ...request, ...wrong }), invalid);
  }
  assert.throws(() => SkipRecord.decodeRequest(RedriveGroup.encodeRequest(group)), invalid);
  assert.throws(() => ResetGroup.encodeRequest({ ...group, order: "keys" as never }), invalid);
});
