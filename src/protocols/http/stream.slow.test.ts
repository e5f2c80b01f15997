import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { HttpServer, readAll, readUntil } from "../../../test/support/http-call.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { ColdRead, Deferred, ProglogError } from "#base";

const SSE = { accept: "text/event-stream" };
const text = (value: string): { value: Buffer } => ({ value: Buffer.from(value) });

/** Waits until no stream follows the log. */
async function untilUnfollowed(server: HttpServer): Promise<void> {
  for (let turns = 0; turns < 10_000 && server.tails.count > 0; turns++) await turn();
  assert.equal(server.tails.count, 0);
}

function eventsOf(stream: string): { id: string; data: unknown }[] {
  return stream
    .split("\n\n")
    .filter((event) => event.startsWith("id: "))
    .map((event) => {
      const [id = "", data = ""] = event.split("\n");
      return { id: id.slice(4), data: JSON.parse(data.slice(6)) as unknown };
    });
}

/** A server with three records, whose reads from `offset` on fail. */
async function failingFrom(offset: number, error: ProglogError): Promise<HttpServer> {
  const log = await ServedLog.start({ cached: false });
  for (const value of ["a", "b", "c"]) await log.append(text(value));
  const read = log.reader.read.bind(log.reader);
  log.reader.read = async (from, ...rest) => {
    if (from >= offset) throw error;
    return (await read(from, ...rest)).slice(0, 1);
  };
  return HttpServer.start({}, log);
}

describe("a read that fails", () => {
  const DOWN = new ProglogError("UNAVAILABLE", "the store is down");
  const LOST = new ProglogError("DATA_LOSS", "lost", { details: { to_offset: "2" } });
  const EVENT_SOURCE = { ...SSE, "cache-control": "no-cache" };
  const QUERIES = ["follow=false", "follow=true"].flatMap((one) => [one, `${one}&partition=all`]);

  test("has an error status before its first record, in every format", async () => {
    const failures = [
      [DOWN, DOWN, 503],
      [LOST, LOST, 500],
      [new ColdRead(() => Promise.reject(DOWN)), DOWN, 503],
    ] as const;
    const ofPage = { ...EVENT_SOURCE, accept: "text/event-stream, application/json" };
    for (const [thrown, { code, details }, status] of failures) {
      await using server = await failingFrom(0, thrown);
      for (const query of QUERIES) {
        for (const headers of [{}, SSE, ofPage]) {
          const answer = await server.get(`/v1/records?${query}`, headers);
          assert.equal(answer.status, status, `${code} ${query}`);
          const { error } = answer.json as { error: ProglogError };
          assert.deepEqual([error.code, error.details["to_offset"]], [code, details["to_offset"]]);
        }
      }
      await untilUnfollowed(server);
    }
  });

  test("has status 200 for an EventSource, which would not connect again otherwise", async () => {
    for (const headers of [EVENT_SOURCE, { ...SSE, "last-event-id": "-1" }]) {
      await using down = await failingFrom(0, DOWN);
      const ended = await down.get("/v1/records", headers);
      assert.deepEqual([ended.status, ended.text], [200, ""]);
      await using lost = await failingFrom(0, LOST);
      assert.match((await lost.get("/v1/records", headers)).text, /^event: failure\n.*to_offset/);
    }
  });

  test("names a temporary error at the end of an answer that has begun", async () => {
    await using server = await failingFrom(1, DOWN);
    for (const query of ["follow=false", "follow=false&partition=all"]) {
      const lines = await server.get(`/v1/records?${query}`);
      assert.match(lines.text, /"value":"a"}\n{"error":{"code":"UNAVAILABLE".*\n$/);
      const events = await server.get(`/v1/records?${query}`, SSE);
      assert.match(events.text, /"value":"a"}\n\n: {"error":{"code":"UNAVAILABLE".*\n\n$/);
    }
  });

  test("ends its fetch if the client leaves before the headers", async () => {
    const asked = new Deferred<AbortSignal>();
    const hangs = new ColdRead((_subject, signal) => {
      asked.resolve(signal as AbortSignal);
      return new Promise(() => undefined);
    });
    await using server = await failingFrom(0, hangs);
    const call = server.request("GET", "/v1/records").on("error", () => undefined);
    call.end();
    const aborted = once(await asked.promise, "abort");
    call.destroy();
    await aborted;
  });
});

describe("streams over HTTP", () => {
  test("NDJSON follows the log", async () => {
    await using server = await HttpServer.start();
    await server.log.append(text("a"));
    const response = await server.open("/v1/records?follow=true");
    assert.match(await readUntil(response, '"value":"a"'), /^{"offset":0,/);
    await server.log.append(text("b"));
    assert.match(await readUntil(response, '"value":"b"'), /^{"offset":1,/);
    response.destroy();
    await untilUnfollowed(server);
  });

  test("the headers are sent before there is a record", async () => {
    await using server = await HttpServer.start();
    for (const headers of [{}, SSE]) {
      for (const query of ["from=end", "offset=5", "partition=all"]) {
        const response = await server.open(`/v1/records?follow=1&${query}`, headers);
        assert.equal(response.statusCode, 200);
        response.destroy();
      }
    }
  });

  test("an offset that is not written yet is waited for", async () => {
    await using server = await HttpServer.start();
    const response = await server.open("/v1/records?offset=1&follow");
    await server.log.append(text("a"));
    await server.log.append(text("b"));
    assert.match(await readUntil(response, '"value":"b"'), /^{"offset":1,/);
    response.destroy();
  });

  test("with min_offset, a server that is behind answers once it has that record", async () => {
    await using server = await HttpServer.start();
    await server.log.append(text("a"));
    const begins = server.open("/v1/records?min_offset=2");
    const ended = server.open("/v1/records?from=end&min_offset=1&follow=false", SSE);
    while (server.tails.count < 2) await turn();
    await server.log.append(text("b"));
    await server.log.append(text("c"));
    const lines = (await readAll(await begins)).trimEnd().split("\n");
    assert.deepEqual(
      lines.map((line) => (JSON.parse(line) as { offset: number }).offset),
      [0, 1, 2],
    );
    assert.deepEqual(eventsOf(await readAll(await ended)), [], "the end is that of the request");
    const known = await server.get("/v1/records?offset=1&limit=1&min_offset=1");
    assert.match(known.text, /"value":"b"/);
    // A reader that disconnects stops waiting.
    const left = new AbortController();
    const waiting = fetch(`http://127.0.0.1:${server.port}/v1/records?min_offset=9`, {
      signal: left.signal,
    });
    while (server.tails.count < 1) await turn();
    left.abort();
    await assert.rejects(waiting);
    await untilUnfollowed(server);
  });

  test("a limit ends a stream that follows", async () => {
    await using server = await HttpServer.start();
    const response = await server.open("/v1/records?follow&limit=2");
    const whole = readAll(response);
    for (const value of ["a", "b", "c"]) await server.log.append(text(value));
    assert.equal((await whole).split("\n").length, 3);
    await untilUnfollowed(server);
  });

  test("events have their offset as id, and a reader resumes after the last one", async () => {
    await using server = await HttpServer.start();
    for (const value of ["a", "b", "c"]) await server.log.append(text(value));
    const first = await server.open("/v1/records?offset=0", SSE);
    assert.equal(first.headers["content-type"], "text/event-stream");
    assert.equal(first.headers["cache-control"], "no-store");
    const events = eventsOf(await readUntil(first, '"value":"c"}\n\n'));
    assert.deepEqual(
      events.map(({ id }) => id),
      ["0", "1", "2"],
    );
    assert.deepEqual((events[1]?.data as { value: string }).value, "b");
    first.destroy();

    const again = await server.open("/v1/records?offset=0", { ...SSE, "last-event-id": "1" });
    assert.equal(eventsOf(await readUntil(again, '"value":"c"}\n\n'))[0]?.id, "2");
    await server.log.append(text("d"));
    assert.equal(eventsOf(await readUntil(again, '"value":"d"}\n\n'))[0]?.id, "3");
    again.destroy();

    const whole = await server.get("/v1/records?follow=false&limit=2", SSE);
    assert.equal(eventsOf(whole.text).length, 2);
    const bad = await server.get("/v1/records", { ...SSE, "last-event-id": "x" });
    assert.equal(bad.status, 400);
    const lines = await server.get("/v1/records", { "last-event-id": "1" });
    assert.match(lines.text, /^{"offset":0,/);
  });

  test("a reader that reconnects gets the rest of its limit, and then status 204", async () => {
    await using server = await HttpServer.start();
    for (const value of ["a", "b", "c", "d", "e"]) await server.log.append(text(value));
    const idsOf = async (query: string, lastEventId?: string): Promise<string> => {
      const last = lastEventId === undefined ? {} : { "last-event-id": lastEventId };
      const answer = await server.get(`/v1/records?${query}`, { ...SSE, ...last });
      if (answer.status === 204) return "204";
      return eventsOf(answer.text)
        .map(({ id }) => id)
        .join();
    };
    for (const query of ["offset=1&limit=3", "from=1&limit=3", "offset=1&limit=3&follow=false"]) {
      assert.equal(await idsOf(query), "1,2,3");
      assert.equal(await idsOf(query, "2"), "3");
      assert.equal(await idsOf(query, "3"), "204");
      assert.equal(await idsOf(query, "4"), "204");
    }
    assert.equal(await idsOf("limit=2", "1"), "204");
    assert.equal(await idsOf("limit=2", "0"), "1");
    // When the reader reconnects, the server does not know where the log ended before.
    const fromEnd = await server.open("/v1/records?from=end&limit=1", SSE);
    await readUntil(fromEnd, "id: 4\n\n");
    await server.log.append(text("f"));
    assert.match(await readAll(fromEnd), /^id: 5\ndata: .*\n\nid: end\n\n$/);
    assert.equal(await idsOf("from=end&limit=1", "end"), "204");
  });

  test("a reader that is disconnected at the end of the log, without a record, resumes at the same offset", async () => {
    for (const count of [0, 2]) {
      await using server = await HttpServer.start();
      for (let offset = 0; offset < count; offset++) await server.log.append(text("old"));
      const first = await server.open("/v1/records?from=end", SSE);
      const begun = await readUntil(first, "\n\n");
      assert.equal(begun, `id: ${count - 1}\n\n`);
      await turn();
      server.tails.dismiss(new ProglogError("NOT_LEADER", "there is no leader"));
      assert.equal(await readAll(first), "", "a page does not get a failure event");
      await server.log.append(text("meanwhile"));
      const lastEventId = { "last-event-id": String(count - 1) };
      const again = await server.open("/v1/records?from=end", { ...SSE, ...lastEventId });
      assert.equal(eventsOf(await readUntil(again, '"meanwhile"}\n\n'))[0]?.id, String(count));
      again.destroy();
    }
  });

  test("an idle event stream sends heartbeats", async () => {
    await using server = await HttpServer.start({ limits: { heartbeatMs: 5 } });
    const response = await server.open("/v1/records", SSE);
    assert.match(await readUntil(response, ":\n\n:\n\n"), /^(:\n\n)+$/);
    await server.log.append(text("a"));
    assert.match(await readUntil(response, '"value":"a"'), /^(:\n\n)*id: 0\n/);
    response.destroy();
  });

  test("a slow reader pauses the reading of the log, and gets every record", async () => {
    const recordBytes = 64 * 1024;
    const log = await ServedLog.start();
    const count = 400;
    for (let index = 0; index < count; index++) {
      void log.append({ value: Buffer.alloc(recordBytes, "x") });
    }
    await turn();
    assert.equal(log.highWatermark, count);
    await using server = await HttpServer.start({ limits: { streamBufferBytesMax: 200_000 } }, log);
    const [serverSide] = await Promise.all([
      once(server.gateway.server, "request"),
      server.connect().then((socket) => {
        socket.pause();
        socket.write("GET /v1/records HTTP/1.1\r\nHost: localhost\r\n\r\n");
      }),
    ]);
    const response = serverSide[1] as { writableLength: number; destroy: () => void };
    let most = 0;
    for (let turns = 0; turns < 2_000; turns++) {
      await turn();
      most = Math.max(most, response.writableLength);
    }
    // The last record may start just below the limit, and each record has some framing.
    assert.ok(most > 0 && most < 200_000 + 2 * recordBytes, String(most));
    assert.equal(server.tails.count, 1);
    response.destroy();
    await untilUnfollowed(server);

    const slow = await server.open("/v1/records");
    let lines = 0;
    let last = "";
    for await (const chunk of slow) {
      const parts = (last + (chunk as Buffer).toString()).split("\n");
      last = parts.pop() ?? "";
      for (const line of parts) {
        const { offset } = JSON.parse(line) as { offset: number };
        assert.equal(offset, lines);
        lines += 1;
      }
      await turn();
    }
    assert.equal(lines, count);
  });

  test("a stream ends when its client disconnects", async () => {
    await using server = await HttpServer.start();
    await server.log.append(text("a"));
    const streams = await Promise.all(
      Array.from({ length: 20 }, () => server.open("/v1/records?follow", SSE)),
    );
    assert.equal(server.tails.count, 20);
    for (const stream of streams) stream.destroy();
    await untilUnfollowed(server);
    // Also if the client has sent a body that no handler reads.
    const socket = await server.connect();
    const head =
      "GET /v1/records?follow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n";
    socket.write(head + "x".repeat(50_000));
    await once(socket, "data");
    socket.destroy();
    await untilUnfollowed(server);
  });

  test("damaged data is reported after the records that could be read", async () => {
    await using server = await failingFrom(2, new ProglogError("DATA_LOSS", "the disk lost it"));
    const lines = (await server.get("/v1/records")).text.split("\n");
    assert.equal(lines.length, 4);
    assert.deepEqual(JSON.parse(lines[2] ?? ""), {
      error: { code: "DATA_LOSS", message: "the disk lost it", details: {} },
    });
    const events = await readAll(await server.open("/v1/records", SSE));
    assert.match(events, /id: 1\n.*\n\nevent: failure\ndata: {"error":{"code":"DATA_LOSS"/s);
  });

  test("closing the gateway ends its streams: NDJSON with an error, events without one", async () => {
    const server = await HttpServer.start();
    const lines = await server.open("/v1/records?follow");
    const events = await server.open("/v1/records", SSE);
    const wholes = [readAll(lines), readAll(events)];
    await server.gateway.close();
    const [ofLines = "", ofEvents] = await Promise.all(wholes);
    assert.equal((JSON.parse(ofLines) as { error: { code: string } }).error.code, "UNAVAILABLE");
    assert.equal(ofEvents, "");
    assert.equal(server.tails.count, 0);
    await server[Symbol.asyncDispose]();
  });

  test("closing the tails through another server ends the streams too", async () => {
    await using server = await HttpServer.start();
    const response = await server.open("/v1/records?follow");
    server.tails.close(new ProglogError("UNAVAILABLE", "the server is shutting down"));
    assert.match(await readAll(response), /shutting down/);
    const late = await server.get("/v1/records?follow");
    assert.equal(late.status, 503);
  });
});
