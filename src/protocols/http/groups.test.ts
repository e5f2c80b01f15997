/** The routes about consumer groups, with a control that remembers what it was asked. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ODD_NAME } from "../../../test/support/consumer-groups.ts";
import { HttpServer } from "../../../test/support/http-call.ts";
import { ProglogError } from "#base";
import type { ControlMethods } from "#base";
import type { ClusterControl } from "#server/service";

const DETAILS: ControlMethods["DescribeGroup"]["response"] = {
  name: ODD_NAME,
  kind: "kafka",
  topics: [],
  state: "Stable",
  protocolType: "consumer",
  lagRecords: 2,
  omitted: 0,
  members: [{ id: "m", instanceId: null, clientId: "c", clientHost: "/127.0.0.1" }],
  partitions: [
    {
      topic: "orders",
      partition: 0,
      committed: 1,
      end: 3,
      lagRecords: 2,
      member: "m",
      problem: null,
    },
    {
      topic: "orders",
      partition: 1,
      committed: null,
      end: 1,
      lagRecords: null,
      member: null,
      problem: null,
    },
  ],
};

const ANSWERS: Readonly<Record<string, unknown>> = {
  ListGroups: {
    groups: [
      { name: ODD_NAME, state: "Empty", members: 0, lagRecords: 2, owner: "shop", sizeBytes: 55 },
    ],
    more: true,
  },
  DescribeGroup: DETAILS,
  ResetGroup: { partitions: [{ partition: 1, oldOffset: null, newOffset: 5 }] },
  DeleteGroup: {},
};

async function startWith(failure?: ProglogError) {
  const asked: unknown[] = [];
  const control: ClusterControl = {
    ask: (name, request) => {
      asked.push([name, request]);
      return failure === undefined
        ? Promise.resolve(ANSWERS[name] as never)
        : Promise.reject(failure);
    },
  };
  return { server: await HttpServer.start({ control }), asked };
}

describe("the routes about consumer groups", () => {
  test("pass on names with any characters, and the pages of the list", async () => {
    const { server: started, asked } = await startWith();
    await using server = started;
    const query = new URLSearchParams({ group: ODD_NAME }).toString();
    const described = await server.get(`/v1/groups/describe?${query}`);
    assert.deepEqual(described.json, {
      name: ODD_NAME,
      kind: "kafka",
      topics: [],
      state: "Stable",
      protocol_type: "consumer",
      lag_records: 2,
      omitted: 0,
      members: [{ id: "m", instance_id: null, client_id: "c", client_host: "/127.0.0.1" }],
      partitions: [
        {
          topic: "orders",
          partition: 0,
          committed: 1,
          end: 3,
          lag_records: 2,
          member: "m",
          problem: null,
        },
        {
          topic: "orders",
          partition: 1,
          committed: null,
          end: 1,
          lag_records: null,
          member: null,
          problem: null,
        },
      ],
    });
    const after = new URLSearchParams({ after: ODD_NAME, prefix: "a/", limit: "7" }).toString();
    const listed = await server.get(`/v1/groups?${after}`);
    assert.deepEqual(listed.json, {
      groups: [
        {
          name: ODD_NAME,
          state: "Empty",
          members: 0,
          lag_records: 2,
          owner: "shop",
          size_bytes: 55,
        },
      ],
      more: true,
    });
    assert.deepEqual(asked, [
      ["DescribeGroup", { group: ODD_NAME }],
      ["ListGroups", { prefix: "a/", after: ODD_NAME, limit: 7 }],
    ]);
  });

  test("reset a group to each kind of position, and delete it", async () => {
    const { server: started, asked } = await startWith();
    await using server = started;
    const positions = [
      ["start", "start"],
      ["end", "end"],
      [5, 5],
      ["5", 5],
      ["2026-01-31 12:00:00+02", new Date("2026-01-31T10:00:00Z")],
      ["2026-01-31T12:00:00+02:00", new Date("2026-01-31T10:00:00Z")],
    ] as const;
    const request = { group: ODD_NAME, topic: "orders", partition: 1 };
    for (const [to, meant] of positions) {
      const body = JSON.stringify({ ...request, to });
      const { json, status } = await server.call("POST", "/v1/groups/reset", { body });
      const partitions = [{ partition: 1, old_offset: null, new_offset: 5 }];
      assert.deepEqual([status, json], [200, { partitions }]);
      assert.deepEqual(asked.pop(), ["ResetGroup", { ...request, to: meant, order: undefined }]);
    }
    const body = JSON.stringify({ group: ODD_NAME });
    const deleted = await server.call("POST", "/v1/groups/delete", { body });
    assert.deepEqual(deleted.json, { deleted: ODD_NAME });
    assert.deepEqual(asked, [["DeleteGroup", { group: ODD_NAME }]]);
  });

  test("reject incomplete and wrong requests before the control is asked", async () => {
    const { server: started, asked } = await startWith();
    await using server = started;
    const reset = { group: "g", topic: "t", to: "start" };
    const wrong: [method: string, path: string, body: unknown, reason: RegExp][] = [
      ["GET", "/v1/groups/describe", undefined, /the query parameter "group" is missing/],
      ["GET", "/v1/groups?group=g", undefined, /unknown query parameter "group"/],
      ["POST", "/v1/groups/reset?group=g", reset, /unknown query parameter "group"/],
      ["POST", "/v1/groups/reset", { ...reset, group: 7 }, /"group" must be a string, not 7/],
      ["POST", "/v1/groups/reset", { ...reset, topic: 1 }, /"topic" must be a string/],
      ["POST", "/v1/groups/reset", { ...reset, order: "keys" }, /"order" must be key, partition/],
      ["POST", "/v1/groups/redrive", reset, /unknown field "to"/],
      ["POST", "/v1/groups/skip", { group: "g" }, /"offset" must be a whole/],
      ["POST", "/v1/groups/skip", { group: "g", offset: 1, redriven: 1 }, /must be true or false/],
      ["POST", "/v1/groups/reset", { ...reset, to: "soon" }, /"to" must be start, end, an offset/],
      [
        "POST",
        "/v1/groups/reset",
        { ...reset, to: undefined },
        /"to" is missing: .* a time such as/,
      ],
      ["POST", "/v1/groups/reset", { ...reset, partition: -1 }, /"partition" must be a whole/],
      ["POST", "/v1/groups/reset", { ...reset, partitions: 1 }, /unknown field "partitions"/],
      [
        "POST",
        "/v1/groups/change",
        { group: "g", retry_all: false },
        /does not specify any changes/,
      ],
      ["POST", "/v1/groups/change", { group: "g", retry: "all" }, /"retry" must be an object/],
      ["POST", "/v1/groups/change", { group: "g", retry: {} }, /"offset" must be a whole/],
      ["POST", "/v1/groups/change", { group: "g", discard: [{ to: 5 }] }, /"from" must be a whole/],
      ["POST", "/v1/groups/change", { group: "g", discard: [null] }, /must be an object/],
      [
        "POST",
        "/v1/groups/change",
        { group: "g", redrive: [{ offset: 5 }] },
        /unknown field "offset"/,
      ],
      ["POST", "/v1/groups/change", { group: "g", redrive: [{ from: 5, to: 5 }] }, /is empty/],
      ["POST", "/v1/groups/delete", [], /the body must be an object, not an array/],
    ];
    for (const [method, path, body, reason] of wrong) {
      const sent = body === undefined ? {} : { body: JSON.stringify(body) };
      const { status, text } = await server.call(method, path, sent);
      const { error } = JSON.parse(text) as { error: { message: string } };
      assert.equal(status, 400, path);
      assert.match(error.message, reason);
    }
    assert.deepEqual(asked, []);
  });

  test("say of a failed change whether the group is unchanged", async () => {
    const unchanged = "proglog-not-appended";
    const refused = new ProglogError("GROUP_IN_USE", "it has members", { notAppended: true });
    const lost = new ProglogError("UNAVAILABLE", "the outcome is unknown");
    for (const [failure, status, header] of [
      [refused, 409, "1"],
      [lost, 503, undefined],
    ] as const) {
      const { server: started } = await startWith(failure);
      await using server = started;
      const answer = await server.call("POST", "/v1/groups/delete", { body: '{"group":"g"}' });
      assert.deepEqual([answer.status, answer.headers[unchanged]], [status, header]);
    }
  });

  test("do not exist for a log without a cluster", async () => {
    await using server = await HttpServer.start();
    assert.equal((await server.get("/v1/groups")).status, 404);
  });
});
