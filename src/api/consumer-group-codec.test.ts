import assert from "node:assert/strict";
import { test } from "node:test";
import type { ControlMethods } from "./control-codec.ts";
import { CONTROL_METHODS } from "./control-codec.ts";

test("requests and answers about consumer groups are decoded as they were encoded", () => {
  const { ListGroups, DescribeGroup, ResetGroup, DeleteGroup } = CONTROL_METHODS;
  const log = "";
  for (const after of [undefined, "", "é 🍏"]) {
    const request = { prefix: "a", after, limit: 7, log };
    assert.deepEqual(ListGroups.decodeRequest(ListGroups.encodeRequest(request)), request);
  }
  const groups = [
    { name: "", state: "Empty", members: 0, lagRecords: 2 ** 53 - 1, owner: "shop", sizeBytes: 55 },
  ];
  const page = { groups, more: true };
  assert.deepEqual(ListGroups.decodeResponse(ListGroups.encodeResponse(page)), page);

  for (const codec of [DescribeGroup, DeleteGroup]) {
    const request = { group: "a\n", log };
    assert.deepEqual(codec.decodeRequest(codec.encodeRequest(request)), request);
  }
  const details: ControlMethods["DescribeGroup"]["response"] = {
    name: "g",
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
    })),
  };
  assert.deepEqual(DescribeGroup.decodeResponse(DescribeGroup.encodeResponse(details)), details);

  for (const to of ["start", "end", 0, 7, new Date(0), new Date(1_000)] as const) {
    for (const partition of [undefined, 0]) {
      const request = { group: "g", topic: "t", partition, to, log };
      assert.deepEqual(ResetGroup.decodeRequest(ResetGroup.encodeRequest(request)), request);
    }
  }
  const partitions = [0, null].map((oldOffset) => ({ partition: 0, oldOffset, newOffset: 5 }));
  const reset = ResetGroup.decodeResponse(ResetGroup.encodeResponse({ partitions }));
  assert.deepEqual(reset, { partitions });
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
