/** `partition=all` and the administration of topics, at a real server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { partitionOfKey } from "#base";
import { startTestServer } from "#clients/test-server";
import type { TestServer } from "#clients/test-server";

interface Line {
  readonly offset: number;
  readonly topic?: string;
  readonly partition: number;
  readonly key?: string;
  readonly value: string;
}

interface Placed {
  readonly offsets: number[];
  readonly partitions: number[];
}

const NAMED = "https://console.example";
const SSE = { accept: "text/event-stream" };

let server: TestServer;

function get(path: string, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(`${server.httpUrl}${path}`, { headers });
}

function post(path: string, body?: object): Promise<Response> {
  return fetch(`${server.httpUrl}${path}`, {
    method: "POST",
    body: body ? JSON.stringify(body) : "",
  });
}

async function ok<T>(call: Promise<Response>): Promise<T> {
  const response = await call;
  const text = await response.text();
  assert.equal(response.status, 200, text);
  return JSON.parse(text) as T;
}

async function refused(call: Promise<Response>, status: number, text: RegExp): Promise<void> {
  const response = await call;
  assert.match(await response.text(), text);
  assert.equal(response.status, status);
}

async function linesOf(path: string): Promise<Line[]> {
  const lines = (await (await get(path)).text()).split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Line);
}

const positionsOf = (lines: readonly Line[]): string[] =>
  lines.map(({ partition, offset }) => `${partition}/${offset}`);
const idsOf = (events: string): string[] => events.match(/(?<=^id: ).*/gm) ?? [];

/** Creates a topic with so many records in each partition, and returns the path of all its records. */
async function topicWith(name: string, counts: readonly number[]): Promise<string> {
  await ok(post(`/v1/topics?topic=${name}`, { partitions: counts.length }));
  for (const [partition, length] of counts.entries()) {
    const records = Array.from({ length }, () => ({ value: "x" }));
    if (length > 0) await ok(post(`/v1/records?topic=${name}&partition=${partition}`, { records }));
  }
  return `/v1/records?topic=${name}&partition=all`;
}

describe("whole topics over HTTP", () => {
  before(async () => {
    server = await startTestServer({ settings: { httpAllowOrigin: ["*", NAMED] } });
  });
  after(() => server.close());

  describe("appends to a whole topic", () => {
    test("keys choose the partition, and the answer is in the order of the records", async () => {
      const path = await topicWith("keys", [2, 0, 1, 0]);
      const keys = ["", ...Array.from({ length: 40 }, (_, n) => `customer-${n % 13}`)];
      const records = keys.map((key, n) => ({ key, value: String(n) }));
      const { offsets, partitions } = await ok<Placed>(post(path, { records }));
      assert.deepEqual(
        partitions,
        keys.map((key) => partitionOfKey(Buffer.from(key), 4)),
      );
      const read = (await linesOf(path)).filter(({ value }) => value !== "x");
      read.sort((one, other) => Number(one.value) - Number(other.value));
      assert.deepEqual(
        positionsOf(read),
        offsets.map((offset, n) => `${partitions[n]}/${offset}`),
      );
    });

    test("records without a key share a partition, which changes with each request", async () => {
      const path = await topicWith("keyless", [0, 0, 0]);
      const chosen: string[] = [];
      const records = [{ value: "a" }, { value: "b", key: null }];
      for (let n = 0; n < 3; n++) {
        chosen.push((await ok<Placed>(post(path, { records }))).partitions.join());
      }
      assert.deepEqual(chosen.sort(), ["0,0", "1,1", "2,2"]);
    });

    test("nothing is appended with conditions, or if one record is rejected", async () => {
      const path = await topicWith("none", [0, 0]);
      await refused(
        post(path, { value: "x", expected_offset: 0 }),
        400,
        /expected_offset.* one partition/,
      );
      const producer = { id: 1, epoch: 0, sequence: 0 };
      await refused(post(path, { value: "x", producer }), 400, /producer.* one partition/);
      const records = ["a", "b", "c", "d"].map((key) => ({ key, value: "x" }));
      await refused(post(path, { records: [...records, { value: 1 }] }), 400, /records\[4\]/);
      await refused(
        post(path, { records: [...records, { value: "x".repeat(1_100_000) }] }),
        413,
        /TOO_LARGE/,
      );
      assert.deepEqual(await linesOf(path), []);
    });

    test("keys find their partitions while the topic is being created", async () => {
      const keys = ["a", "b", "c", "d", "e", "f"];
      const records = keys.map((key) => ({ key, value: "x" }));
      for (let n = 0; n < 5; n++) {
        const [creation, { partitions }] = await Promise.all([
          post(`/v1/topics?topic=race${n}`, { partitions: 4 }),
          ok<Placed>(post(`/v1/records?topic=race${n}&partition=all&create`, { records })),
        ]);
        const count = creation.ok ? 4 : 1;
        assert.deepEqual(
          partitions,
          keys.map((key) => partitionOfKey(Buffer.from(key), count)),
        );
      }
    });

    test("an invalid record creates no topic", async () => {
      const path = "/v1/records?topic=never&partition=all&create";
      await refused(post(path, { records: [{ value: "x" }, { value: 1 }] }), 400, /records\[1\]/);
      await refused(get("/v1/topics/describe?topic=never"), 404, /UNKNOWN_LOG/);
    });

    test("a missing topic needs create, and default is a topic with one partition", async () => {
      const record = { key: "k", value: "x" };
      await refused(post("/v1/records?topic=fresh&partition=all", record), 404, /UNKNOWN_LOG/);
      const created = await ok<Placed>(
        post("/v1/records?topic=fresh&partition=all&create", record),
      );
      assert.deepEqual(created.partitions, [0]);
      const answer = await ok(post("/v1/records?partition=all", { records: [record, record] }));
      assert.deepEqual(answer, { offsets: [0, 1], partitions: [0, 0] });
      assert.deepEqual(positionsOf(await linesOf("/v1/records?partition=all")), ["0/0", "0/1"]);
      assert.deepEqual(Object.keys((await linesOf("/v1/records"))[0] ?? {}), [
        "offset",
        "timestamp_ms",
        "key",
        "value",
      ]);
    });
  });

  describe("reads of a whole topic", () => {
    test("begin at an offset of each partition, at a time or at the end", async () => {
      const path = await topicWith("starts", [2, 2, 1]);
      assert.deepEqual(positionsOf(await linesOf(`${path}&offset=2.1.0`)), ["1/1", "2/0"]);
      assert.deepEqual(positionsOf(await linesOf(`${path}&from=1.2&min_offset=-1.1`)), [
        "0/1",
        "2/0",
      ]);
      assert.equal((await linesOf(`${path}&from=2001-01-01`)).length, 5);
      assert.deepEqual(await linesOf(`${path}&from=2999-01-01`), []);
      assert.deepEqual(await linesOf(`${path}&from=end`), []);
      await refused(get(`${path}&offset=0.3.0`), 404, /OFFSET_OUT_OF_RANGE.*"partition":"1"/);
      await refused(get(`${path}&offset=0.0.0.0`), 404, /no partition 3/);
      await refused(get(`${path}&offset=0,0,0`), 400, /separated by dots/);
      await refused(get("/v1/records?topic=starts&partition=al"), 400, /a number or all/);
      const { partitions } = await ok<{ partitions: unknown[] }>(
        get("/v1/offsets?topic=starts&partition=all&timestamp_ms=1"),
      );
      assert.deepEqual(partitions[2], { partition: 2, lowest: 0, next: 1, at_timestamp: 0 });
    });

    test("name the source of each record, unlike reads of one partition", async () => {
      const path = await topicWith("sources", [0, 1]);
      const fieldsOf = async (of: string): Promise<string> =>
        Object.keys((await linesOf(of))[0] ?? {}).join();
      assert.equal(await fieldsOf(path), "offset,timestamp_ms,topic,partition,value");
      assert.equal(await fieldsOf(path.replace("all", "1")), "offset,timestamp_ms,value");
    });

    test("share a limit among the partitions", async () => {
      const path = await topicWith("fair", [50, 1, 50]);
      assert.deepEqual(positionsOf(await linesOf(`${path}&limit=6`)), [
        "0/0",
        "0/1",
        "1/0",
        "2/0",
        "2/1",
        "0/2",
      ]);
    });

    test("do not let a long partition delay the others", async () => {
      const path = await topicWith("long", [0, 1]);
      const record = { value: "x".repeat(400_000) };
      for (let n = 0; n < 6; n++) await ok(post("/v1/records?topic=long&partition=0", record));
      const positions = positionsOf(await linesOf(path));
      assert.equal(positions.length, 7);
      assert.ok(positions.indexOf("1/0") <= 2, positions.join());
    });

    test("have event ids from which a client resumes, within its limit", async () => {
      const path = await topicWith("ids", [2, 1]);
      const from = async (id: string, more = "&follow=false"): Promise<string[]> =>
        idsOf(await (await get(path + more, { ...SSE, "last-event-id": id })).text());
      assert.deepEqual(await from(""), ["1.0", "2.0", "2.1", "end"]);
      assert.deepEqual(await from("1.0"), ["2.0", "2.1", "end"]);
      assert.deepEqual(await from("2.1"), ["end"]);
      assert.deepEqual(await from("1.0", "&limit=2"), ["2.0", "end"]);
      assert.equal((await get(`${path}&limit=2`, { ...SSE, "last-event-id": "2.0" })).status, 204);
    });

    test("follow partitions that are added, and end when the topic is deleted", async () => {
      const path = await topicWith("grows", [1, 0]);
      const events = await get(`${path}&from=end&limit=1`, SSE);
      await ok(post("/v1/topics/change?topic=grows", { partitions: 4 }));
      await ok(post("/v1/records?topic=grows&partition=3", { value: "new" }));
      const text = await events.text();
      assert.deepEqual(idsOf(text), ["1.0", "1.0.0.1", "end"]);
      assert.match(text, /\ndata: {"offset":0,.*"topic":"grows","partition":3,"value":"new"}\n\n/);
      const lines = await get(`${path}&from=end&follow`);
      await ok(post("/v1/topics/delete?topic=grows"));
      assert.match(await lines.text(), /^{"error":{"code":"UNKNOWN_LOG"[^\n]*\n$/);
    });

    test("need event_ids=false if an id would be too long", async () => {
      const path = await topicWith("wide", [0]);
      const events = await get(path, SSE);
      await ok(post("/v1/topics/change?topic=wide", { partitions: 1_024 }));
      assert.match(await events.text(), /^event: failure\n.*event_ids=false/);
      await refused(get(path, SSE), 400, /1024 partitions.*event_ids=false/);
      const records = Array.from({ length: 2_000 }, (_, n) => ({ key: String(n), value: "x" }));
      const bare = await get(
        `${path}&event_ids=false&limit=2000&offset=${"0.".repeat(1_023)}0`,
        SSE,
      );
      await ok(post(path, { records }));
      const text = await bare.text();
      assert.equal(new Set(text.match(/"key":"\d+"/g)).size, 2_000);
      assert.deepEqual(idsOf(text), ["end"]);
    });
  });

  test("a request without a partition uses the whole topic, unless it has a single offset", async () => {
    await topicWith("several", [1, 0, 2]);
    const path = "/v1/records?topic=several";
    assert.deepEqual(positionsOf(await linesOf(path)).sort(), ["0/0", "2/0", "2/1"]);
    await refused(get(`${path}&offset=0`), 400, /has 3 partitions/);
    await refused(get("/v1/offsets?topic=several"), 400, /has 3 partitions/);
    const keys = ["a", "b", "c", "d", "e", "f"];
    const records = keys.map((key) => ({ key, value: "x" }));
    const { partitions } = await ok<Placed>(post(path, { records }));
    assert.deepEqual(
      partitions,
      keys.map((key) => partitionOfKey(Buffer.from(key), 3)),
    );
  });

  test("the book's append rejects a field that it would ignore", async () => {
    for (const [body, message] of [
      [{ log: "orders", record: { value: "" } }, /the body has the unknown field ."log/],
      [{ record: { value: "", header: [] } }, /did you mean ."headers/],
      [{ record: { value: "", headers: [{ key: "a", vaule: "" }] } }, /did you mean ."value/],
    ] as const) {
      const response = await post("/", body);
      assert.equal(response.status, 400);
      assert.match(await response.text(), message);
    }
    await ok(post("/", { record: { value: "", offset: 0, term: 0, type: 0 } }));
  });

  describe("the administration of topics", () => {
    test("creates, changes, describes and deletes", async () => {
      const described = async (): Promise<unknown> => {
        const { settings, partitions } = await ok<{ settings: object; partitions: unknown[] }>(
          get("/v1/topics/describe?topic=life"),
        );
        return [partitions.length, settings];
      };
      const create = (body: object): Promise<Response> => post("/v1/topics?topic=life", body);
      assert.deepEqual(await ok(create({ partitions: 2, retention: { ms: 60_000 } })), {
        topic: "life",
        created: true,
      });
      await refused(create({}), 409, /TOPIC_EXISTS/);
      assert.deepEqual(await ok(create({ partitions: 5, if_missing: true })), {
        topic: "life",
        created: false,
        warnings: [
          'the topic "life" already exists and was not changed: the partition count is 2 instead of 5. To change it, use changeTopic() or proglog topic set',
        ],
      });
      assert.deepEqual(await described(), [2, { "retention.ms": "60000" }]);
      await ok(
        post("/v1/topics/change?topic=life", {
          partitions: 3,
          retention: { bytes: -1 },
          settings: { "retention.ms": "" },
        }),
      );
      assert.deepEqual(await described(), [3, { "retention.bytes": "-1" }]);
      const settings = { "compresion.type": "gzip" };
      assert.match(
        JSON.stringify(await ok(post("/v1/topics/change?topic=life", { settings }))),
        /"warnings":.*did you mean compression.type/,
      );
      await ok(post("/v1/topics/delete?topic=life"));
      await refused(get("/v1/topics/describe?topic=life"), 404, /UNKNOWN_LOG/);
    });

    test("warns of a retention of 0, also behind many other settings, and takes unlimited", async () => {
      const settings = Object.fromEntries(Array.from({ length: 101 }, (_, n) => [`n${n}`, "x"]));
      const { warnings } = await ok<{ warnings: string[] }>(
        post("/v1/topics?topic=zero", { settings, retention: { bytes: 0 } }),
      );
      assert.equal(warnings.length, 101);
      assert.match(warnings[0] ?? "", /^retention\.bytes=0 .* "zero" are deleted/);
      const body = { retention: { bytes: "unlimited" }, settings: { "retention.ms": "unlimited" } };
      assert.deepEqual(await ok(post("/v1/topics/change?topic=zero", body)), { changed: "zero" });
      const topic = await ok<{ settings: object }>(get("/v1/topics/describe?topic=zero"));
      assert.deepEqual(topic.settings, {
        ...settings,
        "retention.ms": "-1",
        "retention.bytes": "-1",
      });
      const ofDefault = "/v1/topics/change?topic=default";
      await ok(post(ofDefault, body));
      await refused(post(ofDefault, { settings: { "retention.ms": "00" } }), 400, /greater than 0/);
    });

    test("rejects invalid requests", async () => {
      for (const [query, body, text] of [
        ["", { name: "bad" }, /add \?topic=NAME/],
        ["?topic=a/b", {}, /is not a valid topic name/],
        ["?topic=default", {}, /is built in/],
        ["?topic=__proglog_groups", {}, /clients cannot change/],
        ["?topic=bad", { partitions: 0 }, /partitions/],
        ["?topic=bad", { partition: 2 }, /did you mean ..partitions/],
        ["?topic=bad", { retention: { days: 1 } }, /unknown field/],
        ["?topic=bad", { retention: { ms: null } }, /whole number/],
        [
          "?topic=bad",
          { retention: { ms: 1 }, settings: { "retention.ms": "2" } },
          /both .*retention.* and .*settings.*: remove one/,
        ],
        ["?topic=bad", { settings: { "retention.ms": 2 } }, /must be a string/],
      ] as const) {
        await refused(post(`/v1/topics${query}`, body), 400, text);
      }
    });

    test("needs an origin that is allowed by name", async () => {
      const from = (origin: string, path: string, body = ""): Promise<Response> =>
        fetch(`${server.httpUrl}${path}?topic=paged`, {
          method: "POST",
          headers: { origin },
          body,
        });
      const other = "https://other.example";
      for (const path of ["/v1/topics", "/v1/topics/change", "/v1/topics/delete"]) {
        const refusal = from(other, path);
        await refused(refusal, 403, /\* wildcard does not grant/);
        assert.equal((await refusal).headers.get("access-control-allow-origin"), other);
        await ok(from(NAMED, path, path.endsWith("change") ? '{"partitions":2}' : ""));
        if (path === "/v1/topics") await ok(from(other, "/v1/records", '{"value":"x"}'));
      }
    });
  });
});
