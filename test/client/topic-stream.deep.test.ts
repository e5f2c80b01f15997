/** The stream of a whole topic when it breaks or is refused. */
import assert from "node:assert/strict";
import { after, before, describe, test, type TestContext } from "node:test";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import { limitError, ProglogError } from "../../src/base/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import type { Client, TopicStream } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import * as api from "../../src/api/codecs/index.ts";
import * as schemas from "../support/gen/log/v1/log_pb.ts";
import { Tails } from "../../src/server/service/index.ts";
import { checkWideReads } from "./wide-reads.ts";

const ALL = { partition: "all" } as const;
const { readStream } = Connection.prototype as { readStream: Connection["readStream"] };

/** Returns a function that breaks the newest stream. Later ones use `next`, if it is given. */
function breakable(t: TestContext): (next?: Connection) => void {
  let other: Connection | undefined;
  const { mock } = t.mock.method(
    Connection.prototype,
    "readStream",
    function (this: Connection, ...given: Parameters<typeof readStream>) {
      return readStream.apply(other ?? this, given);
    },
  );
  return (next) => {
    other = next;
    mock.calls.at(-1)?.result?.call.destroy(new ProglogError("UNAVAILABLE", "broken"));
  };
}

async function take(records: TopicStream, count: number): Promise<unknown[]> {
  const texts: string[] = [];
  while (texts.length < count) texts.push((await records.next()).value?.text() ?? "ended");
  return texts.sort();
}

describe("the stream of a topic", () => {
  const topics = [{ name: "restored", partitions: 2 }];
  let server: TestServer;
  let client: Client;
  before(async () => {
    server = await startTestServer({ topics });
    client = server.client();
  });
  after(() => server.close());

  test("reads, resumes and grows", () => checkWideReads(client, "wide"));

  test("is replaced by those of partitions if the server has no room for it", async (t) => {
    const { mock } = t.mock.method(Tails.prototype, "takeShare", () => {
      throw limitError("waiting_reads", "full");
    });
    await checkWideReads(client, "refused");
    assert.ok(mock.callCount() > 0);
  });

  test("continues after a break, also if the last batch of a partition was deleted", async (t) => {
    const breakStream = breakable(t);
    await client.createTopic("broken", { partitions: 3 });
    const produce = (partition: number, value: string): Promise<unknown> =>
      client.topic("broken", { partition }).produce({ value });
    await using records = client.topic("broken", ALL).records({ follow: true });
    await Promise.all([produce(0, "a"), produce(1, "b")]);
    assert.deepEqual(await take(records, 2), ["a", "b"]);
    breakStream();
    await Promise.all([produce(0, "c"), produce(1, "d"), produce(2, "e")]);
    assert.deepEqual(await take(records, 3), ["c", "d", "e"]);
    breakStream();
    await client.truncateTopic("broken");
    await produce(1, "f");
    assert.deepEqual(await take(records, 1), ["f"]);
    breakStream();
    await produce(2, "lost");
    await client.truncateTopic("broken");
    await assert.rejects(records.next(), { code: "OFFSET_OUT_OF_RANGE", message: /partition 2: / });
  });

  test("detects a log with other records at the offsets that were read", async (t) => {
    await using other = await startTestServer({ topics });
    const second = { partition: 1 };
    for (const value of ["x", "y"]) {
      await other.client().topic("restored", second).produce({ value });
    }
    await client.topic("restored", second).produce({ value: "a" });
    const breakStream = breakable(t);
    const records = client.topic("restored", ALL).records({ follow: true });
    assert.deepEqual(await take(records, 1), ["a"]);
    const connection = new Connection(other.address, {});
    t.after(() => connection.close());
    breakStream(connection);
    await assert.rejects(records.next(), { code: "DATA_LOSS", message: /partition 1: .*restored/ });
  });

  test("serves a generated client, and rejects lists that do not fit", async (t) => {
    const connection = new Connection(server.address, {});
    t.after(() => connection.close());
    await client.createTopic("raw", { partitions: 3 });
    for (const partition of [0, 1, 2]) {
      await client.topic("raw", { partition }).produce({ value: "x" });
    }
    const read = async (offsets: number[], endOffsets: number[]): Promise<number[]> => {
      const request = { log: "raw", offsets, endOffsets, resumed: [1, 99], decode: false };
      const schema = schemas.ConsumeTopicRequestSchema;
      const ours = fromBinary(schema, api.encodeConsumeTopicRequest(request));
      const bytes = Buffer.from(toBinary(schema, ours));
      assert.deepEqual(
        [ours.log, ours.offsets.map(Number), ours.endOffsets.map(Number), ours.resumed],
        ["raw", offsets, endOffsets, [1, 99]],
      );
      const messages = await connection.readStream("ConsumeTopic", bytes).call.toArray();
      return (messages as Buffer[])
        .flatMap((message) => fromBinary(schemas.ConsumeTopicResponseSchema, message).parts)
        .map(({ partition }) => partition);
    };
    assert.deepEqual(await read([0, 0], [1, 1]), [0, 1]);
    assert.deepEqual(await read([1, 5], [1, 1]), []);
    await assert.rejects(read([0, 0], [1]), /the same length as offsets/);
    await assert.rejects(read([0, 0, 0, 0], []), /no partition 3/);
    await assert.rejects(
      read(
        Array.from({ length: 1_025 }, () => 0),
        [],
      ),
      /at most 1024/,
    );
  });
});
