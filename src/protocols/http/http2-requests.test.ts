/** The HTTP API over HTTP/2, on the connections of the gRPC server. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { connect, constants } from "node:http2";
import type { ClientHttp2Session, ClientHttp2Stream, OutgoingHttpHeaders } from "node:http2";
import { connect as connectPlain } from "node:net";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import { readAll, readUntil } from "../../../test/support/http-call.ts";
import {
  END_HEADERS,
  FRAME,
  frame,
  headerBlock,
  number32,
  PREFACE,
} from "../../../test/support/http2-frames.ts";
import { LogServer, produceRequest } from "../../../test/support/log-server.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { LOG_METHODS } from "#api/codecs";
import { silentCallObserver, silentObserver } from "#base";
import type { CallObserver, Observer } from "#base";
import { Meter } from "../../server/service/memory/meter.ts";
import { Tails } from "../../server/service/tails/tails.ts";
import { HttpGateway } from "./gateway.ts";
import type { HttpGatewayOptions } from "./gateway.ts";
import * as limits from "./limits.ts";

const RECORD = '{"record":{"value":"AA=="}}';

async function start(t: TestContext, options: Partial<HttpGatewayOptions> = {}) {
  const log = await ServedLog.start();
  const tails = new Tails(log);
  const gateway = new HttpGateway({ ...options, tails });
  const { meter, observer = silentObserver } = options;
  const grpc = await LogServer.start(log, { http: gateway.receiveStream, meter, observer });
  const session = connect(`http://127.0.0.1:${grpc.port}`);
  session.on("error", () => undefined);
  t.after(async () => {
    session.destroy();
    await gateway.close(0);
    await grpc[Symbol.asyncDispose]();
  });
  return { log, tails, gateway, grpc, session };
}

async function answerOf(stream: ClientHttp2Stream) {
  const chunks: Buffer[] = [];
  stream.on("data", (chunk: Buffer) => chunks.push(chunk));
  const ended = once(stream, "end");
  const [headers] = (await once(stream, "response")) as [OutgoingHttpHeaders];
  await ended;
  return { status: headers[":status"], headers, text: Buffer.concat(chunks).toString() };
}

async function call(
  session: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  body?: string | Buffer,
) {
  const stream = session.request(headers, { endStream: body === undefined });
  if (body !== undefined) stream.end(body);
  return answerOf(stream);
}

describe("the HTTP API over HTTP/2", () => {
  test("shares its connection with gRPC calls", async (t) => {
    const { session, log } = await start(t);
    const posted = await call(session, { ":method": "POST", ":path": "/" }, RECORD);
    assert.deepEqual([posted.status, posted.text], [200, '{"offset":0}\n']);
    const message = produceRequest("x");
    const prefix = Buffer.alloc(5);
    prefix.writeUInt32BE(message.length, 1);
    const grpc = session.request({
      ":method": "POST",
      ":path": LOG_METHODS.Produce.path,
      "content-type": "application/grpc",
      te: "trailers",
    });
    const trailers = once(grpc, "trailers") as Promise<[OutgoingHttpHeaders]>;
    grpc.end(Buffer.concat([prefix, message]));
    grpc.resume();
    assert.equal((await trailers)[0]["grpc-status"], "0");
    assert.equal(log.highWatermark, 2);
    for (const path of ["/healthz", "/v1/records", "/v1/servers", "/openapi.json"]) {
      const got = await call(session, { ":path": path });
      assert.equal(got.status, 200, path);
      const head = await call(session, { ":method": "HEAD", ":path": path });
      assert.deepEqual([head.status, head.text], [200, ""], path);
    }
    assert.equal((await call(session, { ":path": "/nothing" })).status, 404);
    const expects = { ":method": "POST", ":path": "/", expect: "100-continue" };
    assert.equal((await call(session, expects, RECORD)).status, 200);
  });

  test("a request that is cut off appends nothing", async (t) => {
    const ended = new EventEmitter();
    const begin: CallObserver["begin"] = (kind, facts) => ({
      ...silentCallObserver.begin(kind, facts),
      received: () => undefined,
      sent: () => undefined,
      end: (code) => void ended.emit("end", code, facts.peer()),
    });
    const { grpc, session, log } = await start(t, { calls: { ...silentCallObserver, begin } });
    const socket = connectPlain(grpc.port, "127.0.0.1");
    t.after(() => socket.destroy());
    const headers = headerBlock([
      [":method", "POST"],
      [":scheme", "http"],
      [":path", "/"],
      [":authority", "localhost"],
    ]);
    socket.write(PREFACE);
    socket.write(frame(FRAME.settings, 0, 0, Buffer.alloc(0)));
    socket.write(frame(FRAME.headers, END_HEADERS, 1, headers));
    // A complete record, but the client has not ended the body.
    socket.write(frame(FRAME.data, 0, 1, Buffer.from(RECORD)));
    const end = once(ended, "end") as Promise<[string, string]>;
    socket.resume().write(frame(FRAME.reset, 0, 1, number32(constants.NGHTTP2_CANCEL)));
    const [code, peer] = await end;
    assert.equal(code, "499");
    assert.match(peer, /^127\.0\.0\.1:\d+$/);
    // If the record had been appended, it would be in the log before the answer to a later request.
    assert.equal((await call(session, { ":path": "/healthz" })).status, 200);
    assert.equal(log.highWatermark, 0);
  });

  test("a body beyond the limit is rejected, with and without a declared length", async (t) => {
    const { session } = await start(t, {
      limits: { bodyBytesMax: 1_000, lingerBytesMax: 100_000 },
    });
    const body = Buffer.alloc(300_000);
    for (const headers of [{}, { "content-length": body.length }]) {
      const stream = session.request({ ":method": "POST", ":path": "/", ...headers });
      const closed = once(stream, "close");
      stream.write(body);
      assert.equal((await answerOf(stream)).status, 413);
      // The client has not ended its request, and the server does not wait for it.
      await closed;
      assert.equal(stream.rstCode, constants.NGHTTP2_NO_ERROR);
    }
    const long = { ":path": "/healthz", "x-long": "x".repeat(limits.httpHeaderBytesMax) };
    assert.equal((await call(session, long)).status, 431);
    assert.equal((await call(session, { ":path": "/healthz" })).status, 200);
  });

  test("the host is checked by :authority, which no Host header can override", async (t) => {
    const { session } = await start(t);
    const evil = { ":path": "/v1/servers", ":authority": "evil.example" };
    assert.equal((await call(session, evil)).status, 403);
    assert.equal((await call(session, { ...evil, host: "localhost" })).status, 403);
    assert.equal((await call(session, { ...evil, ":authority": "localhost:1" })).status, 200);
    const foreign = { ":path": "/v1/servers", origin: "https://evil.example" };
    assert.equal((await call(session, foreign)).status, 403);
  });

  test("a stream of events follows the log until its reader disconnects or the server closes", async (t) => {
    const { session, log, tails, gateway } = await start(t);
    const follow = { ":path": "/v1/records", accept: "text/event-stream" };
    const post = () => call(session, { ":method": "POST", ":path": "/" }, RECORD);
    const leaving = session.request(follow);
    const staying = session.request(follow);
    await post();
    await readUntil(leaving, "id: 0");
    await readUntil(staying, "id: 0");
    assert.equal(tails.count, 2);
    leaving.close(constants.NGHTTP2_CANCEL);
    await once(leaving, "close");
    await post();
    await readUntil(staying, "id: 1");
    assert.equal(tails.count, 1);
    const end = readAll(staying);
    await gateway.close();
    await end;
    assert.equal(staying.rstCode, constants.NGHTTP2_NO_ERROR);
    assert.equal((await call(session, { ":path": "/v1/offsets" })).status, 503);
    assert.equal(log.highWatermark, 2);
  });

  test("the memory of a request counts for its connection, which is closed beyond the limit", async (t) => {
    const cut: unknown[] = [];
    const log: Observer["log"] = (_level, event, fields) => {
      if (event === "connection.cut") cut.push(fields?.["reason"]);
    };
    const meter = new Meter({ bytesMax: 100_000 });
    const { session } = await start(t, { meter, observer: { ...silentObserver, log } });
    const closed = once(session, "close");
    const stream = session.request({ ":method": "POST", ":path": "/" });
    stream.on("error", () => undefined).write(Buffer.alloc(200_000));
    await closed;
    assert.deepEqual(cut, [
      "client connections have exceeded their shared memory limit, and this connection is using the most memory",
    ]);
    assert.equal(meter.free, 100_000);
  });

  test("a request without memory is 503", async (t) => {
    const { session } = await start(t, { meter: new Meter({ callsBytesMax: 10 }) });
    const refused = await call(session, { ":path": "/v1/offsets" });
    assert.deepEqual([refused.status, refused.headers["retry-after"]], [503, "1"]);
  });

  test("a body that does not end in time ends the request", async (t) => {
    const { session } = await start(t, { limits: { requestTimeoutMs: 50, headersTimeoutMs: 50 } });
    const stream = session.request({ ":method": "POST", ":path": "/" });
    stream.on("error", () => undefined).write("{");
    await once(stream, "close");
    assert.equal(stream.rstCode, constants.NGHTTP2_CANCEL);
  });

  test("random requests that end at any time leave nothing behind", async (t) => {
    const meter = new Meter({ bytesMax: 100_000_000 });
    const { session, tails, grpc } = await start(t, { meter });
    const methods = ["GET", "POST", "HEAD", "PUT", "CONNECT", "TRACE", "OPTIONS", "X"];
    const paths = ["/", "/v1/records", "/v1/records?follow=true", "/metrics", "*", "//x", "/%00"];
    const more = [{}, { expect: "100-continue" }, { expect: "x" }, { "content-length": 5 }];
    const streams: ClientHttp2Stream[] = [];
    let count = 0;
    // Node 24 closes the whole connection if a `content-length` is wrong.
    const strangers = more.map(() => connect(`http://127.0.0.1:${grpc.port}`));
    for (const stranger of strangers) stranger.on("error", () => undefined);
    for (const method of methods) {
      for (const path of paths) {
        for (const [at, headers] of more.entries()) {
          count += 1;
          const route = method === "CONNECT" ? { ":authority": "x" } : { ":path": path };
          const stranger = strangers[at] ?? session;
          const stream = stranger.request({ ":method": method, ...route, ...headers });
          stream.on("error", () => undefined).resume();
          streams.push(stream);
          if (count % 3 === 0) stream.write("{");
          if (count % 3 === 1) stream.end(RECORD);
          if (count % 2 === 0) setImmediate(() => stream.close(constants.NGHTTP2_CANCEL));
          else stream.once("response", () => stream.close(constants.NGHTTP2_CANCEL));
          if (count % 7 === 0) stream.close(constants.NGHTTP2_CANCEL);
        }
      }
    }
    for (const stranger of strangers) {
      await new Promise((resolve) => {
        stranger.once("close", resolve);
        if (stranger.destroyed || !stranger.ping(resolve)) resolve(undefined);
      });
    }
    for (const stream of streams) stream.close(constants.NGHTTP2_CANCEL);
    assert.equal((await call(session, { ":path": "/healthz" })).status, 200);
    for (const each of [session, ...strangers]) each.destroy();
    while (tails.count > 0 || meter.free < meter.bytesMax) {
      await new Promise((resolve) => setImmediate(resolve));
    }
  });
});
