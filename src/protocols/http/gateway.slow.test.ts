import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import type { IncomingMessage } from "node:http";
import { connect, createServer } from "node:net";
import type { AddressInfo, Server, Socket } from "node:net";
import { describe, test } from "node:test";
import {
  codeOf,
  HttpServer,
  messageOf,
  readAll,
  readUntil,
} from "../../../test/support/http-call.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { silentCallObserver } from "#base";
import type { CallObserver } from "#base";
import { Meter } from "../../server/service/memory/meter.ts";
import { Tails } from "../../server/service/tails/tails.ts";
import { receiveBody } from "./body.ts";
import { HttpGateway } from "./gateway.ts";
import * as limits from "./limits.ts";

const RECORD = '{"record":{"value":"AA=="}}';

async function talk(socket: Socket, request: string): Promise<string> {
  socket.write(request);
  return readAll(socket);
}

/** A port that passes its connections to a gateway that does not listen itself. */
class Port implements AsyncDisposable {
  readonly #server: Server;
  #waitsForRequest = false;

  private constructor(gateway: HttpGateway) {
    this.#server = createServer((socket) => {
      if (!this.#waitsForRequest) {
        gateway.server.emit("connection", socket);
        return;
      }
      socket.once("data", (request) => {
        socket.pause().unshift(request);
        gateway.server.emit("connection", socket);
        socket.resume();
      });
    });
  }

  static async before(gateway: HttpGateway): Promise<Port> {
    const port = new Port(gateway);
    port.#server.listen(0, "127.0.0.1");
    await once(port.#server, "listening");
    return port;
  }

  async open(): Promise<Socket> {
    const socket = connect((this.#server.address() as AddressInfo).port, "127.0.0.1");
    await once(socket, "connect");
    return socket;
  }

  /** The gateway gets the connection together with the request, so that no timeout can expire between them. */
  async talk(request: string): Promise<string> {
    this.#waitsForRequest = true;
    const response = await talk(await this.open(), request);
    this.#waitsForRequest = false;
    return response;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close();
    await once(this.#server, "close");
  }
}

describe("routes of the gateway", () => {
  test("an unknown path is 404, and a known one with another method is 405", async () => {
    await using server = await HttpServer.start();
    const unknown = ["/v1", "/v1/", "/v1/records/", "//", "/./", "/%2e%2e/", "/v1//records", "/V1"];
    for (const path of [...unknown, "/healthz/", "/favicon.ico", "/__proto__", "/constructor"]) {
      const answer = await server.get(path);
      assert.equal(answer.status, 404, path);
      assert.equal(codeOf(answer), "UNKNOWN_METHOD");
      assert.equal(answer.headers["content-type"], "application/json");
    }
    for (const method of ["PUT", "PATCH", "DELETE"]) {
      const answer = await server.call(method, "/");
      assert.equal(answer.status, 405);
      assert.equal(answer.headers.allow, "GET, HEAD, POST, OPTIONS");
      assert.match(messageOf(answer), new RegExp(method));
    }
    const post = await server.post("/v1/servers", "{}", { "x-http-method-override": "GET" });
    assert.equal(post.status, 405);
    assert.equal(post.headers.allow, "GET, HEAD, OPTIONS");
  });

  test("a target may be an absolute URL, whose host overrides the header", async () => {
    await using server = await HttpServer.start();
    await server.post("/", RECORD);
    const targets: readonly (readonly [target: string, host: string, status: number])[] = [
      ["http://localhost/v1/offsets", "localhost", 200],
      ["HTTP://127.0.0.1:8400/v1/records?offset=0&limit=1", "proxy.example", 200],
      ["http://localhost?offset=0", "localhost", 200],
      ["https://localhost/healthz", "", 200],
      ["http://evil.example/v1/offsets", "localhost", 403],
      ["http://localhost@evil.example/v1/offsets", "localhost", 403],
      ["http:///v1/offsets", "localhost", 403],
      ["ftp://localhost/v1/offsets", "localhost", 404],
      ["http://localhost/none", "localhost", 404],
    ];
    for (const [target, host, status] of targets) {
      const request = `GET ${target} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`;
      const answer = await talk(await server.connect(), request);
      assert.match(answer, new RegExp(`^HTTP/1.1 ${status} `), target);
    }
  });

  test("HEAD is answered like GET, without the body", async () => {
    await using server = await HttpServer.start();
    await server.post("/", RECORD);
    for (const path of ["/?offset=0", "/healthz", "/v1/servers", "/openapi.json", "/?offset=1"]) {
      const get = await server.get(path);
      const head = await server.call("HEAD", path);
      assert.equal(head.status, get.status);
      assert.equal(head.text, "");
      assert.equal(head.headers["content-length"], get.headers["content-length"]);
    }
    const stream = await server.call("HEAD", "/v1/records?follow=true");
    assert.equal(stream.headers["content-type"], "application/x-ndjson");
    assert.equal(server.tails.count, 0);
  });

  test("servers and offsets", async () => {
    const log = await ServedLog.start({ now: () => 1_000 });
    await using server = await HttpServer.start({}, log);
    await server.post("/", RECORD);
    assert.deepEqual((await server.get("/v1/servers")).json, {
      servers: [
        {
          id: "memory",
          rpc_addr: log.rpcAddress,
          http_addr: "",
          is_leader: true,
          role: "voter",
          high_watermark: 1,
          fsync_relaxed: false,
        },
      ],
      cluster_id: "memory",
      term: 1,
    });
    assert.deepEqual((await server.get("/v1/offsets")).json, { lowest: 0, next: 1 });
    const at = async (ms: string): Promise<unknown> =>
      (await server.get(`/v1/offsets?timestamp_ms=${ms}`)).json;
    assert.deepEqual(await at("1000"), { lowest: 0, next: 1, at_timestamp: 0 });
    assert.deepEqual(await at("1001"), { lowest: 0, next: 1, at_timestamp: null });
    assert.equal((await server.get("/v1/offsets?timestamp_ms=-1")).status, 400);
    assert.equal((await server.get("/v1/servers?x=1")).status, 400);
  });

  test("health, readiness, metrics", async () => {
    let ready = true;
    await using server = await HttpServer.start({
      readiness: () => (ready ? { ready } : { ready, reason: "no leader is known" }),
      metrics: () => "log_next_offset 7\n",
    });
    assert.deepEqual((await server.get("/readyz")).json, { status: "ready" });
    ready = false;
    const answer = await server.get("/readyz");
    assert.equal(answer.status, 503);
    assert.equal(messageOf(answer), "no leader is known");
    assert.deepEqual((await server.get("/healthz")).json, { status: "ok" });
    const metrics = await server.get("/metrics");
    assert.equal(metrics.text, "log_next_offset 7\n");
    assert.match(metrics.headers["content-type"] ?? "", /^text\/plain; version=0\.0\.4/);
    await using plain = await HttpServer.start();
    assert.equal((await plain.get("/metrics")).status, 404);
  });
});

describe("the origin and host of a request", () => {
  test("requests of other sites' pages, and with unknown host names, are rejected", async () => {
    await using server = await HttpServer.start({ allowedHosts: ["log.example"] });
    const foreign: readonly Record<string, string>[] = [
      { origin: "https://evil.example" },
      { origin: "null" },
      { origin: `http://localhost:${server.port}` },
      { origin: "" },
      { "sec-fetch-site": "cross-site" },
      { host: "evil.example" },
      { host: "evil.example:8080" },
      { host: "localhost.evil.example" },
      { host: "127.0.0.1.evil.example" },
      { host: "localhost:8080:8080" },
      { host: "evil@localhost" },
      { host: "127.0.0.2" },
      { host: "[::1" },
    ];
    for (const headers of foreign) {
      for (const method of ["POST", "GET", "OPTIONS"]) {
        const body = method === "POST" ? { body: RECORD } : {};
        const answer = await server.call(method, "/", { headers, ...body });
        assert.equal(answer.status, 403, JSON.stringify(headers));
        assert.equal(codeOf(answer), "PERMISSION_DENIED");
        assert.equal(answer.headers["access-control-allow-origin"], undefined);
      }
    }
    assert.equal(server.log.highWatermark, 0);
    const ours: readonly Record<string, string>[] = [
      {},
      { host: "localhost" },
      { host: "LOCALHOST:80" },
      { host: "localhost." },
      { host: "127.0.0.1:1" },
      { host: "[::1]:8080" },
      { host: "log.example:443" },
      { "sec-fetch-site": "none" },
      { "sec-fetch-site": "same-origin" },
      { "sec-fetch-site": "same-site", "sec-fetch-dest": "iframe" },
    ];
    for (const headers of ours) {
      const answer = await server.get("/healthz", headers);
      assert.equal(answer.status, 200, JSON.stringify(headers));
    }
  });

  test("two Host headers are rejected, and HTTP/1.0 may have none", async () => {
    await using server = await HttpServer.start();
    const two = "GET /v1/offsets HTTP/1.1\r\nHost: localhost\r\nHost: evil.example\r\n";
    assert.match(
      await talk(await server.connect(), `${two}Connection: close\r\n\r\n`),
      /^HTTP\/1.1 400/,
    );
    const empty = "GET /v1/offsets HTTP/1.1\r\nHost:\r\nConnection: close\r\n\r\n";
    assert.match(await talk(await server.connect(), empty), /^HTTP\/1.1 403/);
    const none = await talk(await server.connect(), "GET /v1/offsets HTTP/1.0\r\n\r\n");
    assert.match(none, /^HTTP\/1.1 200/);
  });

  test("hosts can be allowed by a function", async () => {
    const allowedHosts = (host: string): boolean => host.endsWith(".svc");
    await using server = await HttpServer.start({ allowedHosts });
    assert.equal((await server.get("/v1/offsets", { host: "log-0.log.svc:8080" })).status, 200);
    assert.equal((await server.get("/v1/offsets", { host: "log-0.log.svc.evil" })).status, 403);
    assert.equal((await server.get("/v1/offsets", { host: "localhost" })).status, 200);
  });

  test("an allowed origin gets the CORS headers", async () => {
    await using server = await HttpServer.start({ allowedOrigins: ["https://Console.example"] });
    const origin = "https://console.example";
    const answer = await server.post("/", RECORD, { origin, "sec-fetch-site": "cross-site" });
    assert.equal(answer.status, 200);
    assert.equal(answer.headers["access-control-allow-origin"], origin);
    assert.equal(
      answer.headers["access-control-expose-headers"],
      "proglog-not-appended, proglog-held-back, www-authenticate",
    );
    assert.equal(answer.headers.vary, "Origin");
    const stream = await server.get("/v1/records", { origin });
    assert.equal(stream.headers["access-control-allow-origin"], origin);
    const error = await server.get("/?offset=7", { origin });
    assert.equal(error.headers["access-control-allow-origin"], origin);

    const preflight = await server.call("OPTIONS", "/v1/records", {
      headers: { origin, "access-control-request-method": "POST" },
    });
    assert.equal(preflight.status, 204);
    assert.equal(preflight.headers["access-control-allow-origin"], origin);
    assert.match(preflight.headers["access-control-allow-methods"] ?? "", /POST/);
    const allowed = preflight.headers["access-control-allow-headers"]?.split(", ");
    for (const name of ["content-type", "authorization", "traceparent", "tracestate"]) {
      assert.ok(allowed?.includes(name), name);
    }
    for (const { headers } of [answer, stream, error, preflight]) {
      assert.equal(headers["access-control-allow-credentials"], "true");
    }
    const plain = await server.call("OPTIONS", "/v1/records");
    assert.equal(plain.status, 204);
    assert.equal(plain.headers.allow, "GET, HEAD, POST, OPTIONS");
    assert.equal((await server.call("OPTIONS", "/x")).status, 404);

    const similar = ["https://console.example.evil", "http://console.example", `${origin}:8443`];
    for (const other of similar) {
      assert.equal((await server.get("/healthz", { origin: other })).status, 403);
    }
    await using open = await HttpServer.start({ allowedOrigins: ["*"] });
    const any = await open.get("/healthz", { origin: "https://any.example" });
    assert.equal(any.status, 200);
    assert.equal(any.headers["access-control-allow-credentials"], undefined);
  });
});

describe("limits of the gateway", () => {
  test("a body that is declared too long is rejected before it is sent", async () => {
    await using server = await HttpServer.start({ limits: { lingerMs: 20 } });
    const socket = await server.connect();
    const head = "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 40000000\r\n\r\n";
    const text = await talk(socket, head);
    assert.match(text, /^HTTP\/1.1 413/);
    assert.match(text, /\r\nproglog-not-appended: 1\r\n/);
    assert.match(text, /\r\nconnection: close\r\n/i);
    assert.match(text, /RECORD_TOO_LARGE/);
  });

  test("a client that sends 40 MB reads the error, with a declared length and in chunks", async () => {
    await using server = await HttpServer.start();
    for (const path of ["/", "/v1/records"]) {
      const whole = await server.post(path, Buffer.alloc(40_000_000, "["));
      assert.equal(whole.status, 413);
      assert.equal(whole.headers.connection, "close");
      const call = server.request("POST", path, { "transfer-encoding": "chunked" });
      const answered = once(call, "response");
      const chunk = Buffer.alloc(1_000_000, "[");
      for (let count = 0; count < 40; count++) call.write(chunk);
      call.end();
      const [response] = (await answered) as [IncomingMessage];
      assert.equal(response.statusCode, 413);
      assert.match(await readAll(response), /TOO_LARGE/);
    }
    assert.equal(server.log.highWatermark, 0);
  });

  test("a body counts as held memory, and nothing is kept beyond its limit", async () => {
    const request = Object.assign(new EventEmitter(), {
      headers: {},
      httpVersionMajor: 1,
    }) as unknown as IncomingMessage;
    let held = 0;
    const read = receiveBody(request, 1_000, "RECORD_TOO_LARGE", {
      hold: (bytes) => (held += bytes),
    });
    for (let count = 0; count < 10; count++) request.emit("data", Buffer.alloc(100));
    assert.equal(held, 1_000);
    request.emit("data", Buffer.alloc(1));
    assert.equal(held, 0);
    request.emit("data", Buffer.alloc(100));
    assert.equal(held, 0);
    await assert.rejects(read, /larger than 1000 bytes/);
  });

  test("a connection with an unfinished request is closed when the memory is used up", async () => {
    const meter = new Meter({ bytesMax: 1_500_000 });
    await using server = await HttpServer.start({ meter });
    const begin = async (): Promise<Socket> => {
      const socket = await server.connect();
      socket.on("error", () => undefined);
      const requested = once(server.gateway.server, "request");
      socket.write("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n");
      await requested;
      socket.write(" ".repeat(900_000));
      return socket;
    };
    // The server resets a connection of which it has not read everything, and `once` would reject.
    const closed = [await begin(), await begin()].map(
      (socket) => new Promise((resolve) => socket.resume().once("close", resolve)),
    );
    await Promise.race(closed);
    assert.equal((await server.post("/", RECORD)).status, 200);
  });

  test("a client that never stops sending is disconnected", async () => {
    await using server = await HttpServer.start({ limits: { lingerBytesMax: 5_000_000 } });
    const socket = await server.connect();
    socket.on("error", () => undefined);
    socket.write("POST / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n");
    const chunk = `10000\r\n${"x".repeat(65_536)}\r\n`;
    const send = (): void => {
      while (!socket.destroyed && socket.write(chunk));
    };
    socket.on("drain", send);
    socket.resume();
    const closed = new Promise((resolve) => socket.once("close", resolve));
    send();
    await closed;
  });

  test("a compressed body is rejected", async () => {
    await using server = await HttpServer.start();
    const answer = await server.post("/", RECORD, { "content-encoding": "gzip" });
    assert.equal(answer.status, 400);
    assert.equal(codeOf(answer), "UNSUPPORTED_COMPRESSION");
    assert.equal((await server.post("/", RECORD, { "content-encoding": "identity" })).status, 200);
  });

  test("headers that are too long are 431", async () => {
    await using server = await HttpServer.start();
    const answer = await server.get("/healthz", { x: "x".repeat(limits.httpHeaderBytesMax) });
    assert.equal(answer.status, 431);
  });

  test("a body that no handler reads does not affect the next request", async () => {
    await using server = await HttpServer.start();
    const socket = await server.connect();
    const body = "x".repeat(1_000);
    const first = `POST /nowhere HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n\r\n${body}`;
    const second = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    const text = await talk(socket, first + second);
    assert.deepEqual(text.match(/HTTP\/1.1 \d+/g), ["HTTP/1.1 404", "HTTP/1.1 200"]);
  });
});

describe("connections of the gateway", () => {
  test("sockets that another server accepted are served, with timeouts", async () => {
    const gateway = new HttpGateway({
      tails: new Tails(await ServedLog.start()),
      limits: { headersTimeoutMs: 250, requestTimeoutMs: 500, timeoutsCheckIntervalMs: 5 },
    });
    await using port = await Port.before(gateway);
    const served = await port.talk(
      "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n",
    );
    assert.match(served, /^HTTP\/1.1 200/);
    assert.match(await port.talk("GET /healthz HTT"), /^HTTP\/1.1 408/);
    const slow = "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n{";
    assert.match(await port.talk(slow), /^(HTTP\/1.1 408|$)/);
    const waiting = await port.open();
    await gateway.close();
    assert.equal(await readAll(waiting), "");
  });

  test("closing answers open requests, rejects new ones, and ends", async () => {
    const log = await ServedLog.start({ holdsCommits: true });
    const server = await HttpServer.start({}, log);
    const proposals = new EventEmitter();
    log.onAppend = () => proposals.emit("proposed");
    const first = once(proposals, "proposed");
    const asked = server.post("/", RECORD);
    await first;
    const socket = await server.connect();
    const received = once(server.gateway.server, "request");
    socket.write("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 27\r\n\r\n");
    await received;
    const closed = server.gateway.close();
    await using port = await Port.before(server.gateway);
    const late = await talk(await port.open(), "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert.match(late, /^HTTP\/1.1 503/);
    const second = once(proposals, "proposed");
    socket.write(RECORD);
    await second;
    await log.commit();
    const answer = await asked;
    assert.equal(answer.status, 200);
    assert.equal(answer.headers.connection, "close");
    assert.match(await readAll(socket), /^HTTP\/1.1 200/);
    await closed;
    assert.equal(server.gateway.server.listening, false);
    await server[Symbol.asyncDispose]();
  });

  test("closing cancels the remaining requests after its time limit", async () => {
    const log = await ServedLog.start({ holdsCommits: true });
    const server = await HttpServer.start({}, log);
    const proposed = new Promise((resolve) => {
      log.onAppend = resolve;
    });
    const asked = server.post("/", RECORD).catch((error: unknown) => error);
    await proposed;
    await server.gateway.close(1);
    assert.equal(((await asked) as { code: string }).code, "ECONNRESET");
    await server[Symbol.asyncDispose]();
  });

  test("a read of the log ends when its client disconnects", async () => {
    const log = await ServedLog.start();
    const asked = new Promise<AbortSignal>((resolve) => {
      log.readBarrier = (signal = assert.fail()) => {
        resolve(signal);
        return new Promise((_, reject) => {
          signal.addEventListener("abort", () => reject(signal.reason as Error));
        });
      };
    });
    await using server = await HttpServer.start({}, log);
    const socket = await server.connect();
    socket.write("GET /?offset=7 HTTP/1.1\r\nHost: localhost\r\n\r\n");
    const signal = await asked;
    assert.equal(signal.aborted, false);
    const aborted = once(signal, "abort");
    socket.destroy();
    await aborted;
    assert.equal((signal.reason as { code: string }).code, "CANCELLED");
  });
});

describe("pipelined requests", () => {
  const get = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;
  const post = (body: string): string =>
    `POST /v1/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-ndjson\r\n` +
    `Content-Length: ${body.length}\r\n\r\n${body}`;

  test("append in their order", async () => {
    await using server = await HttpServer.start();
    const socket = await server.connect();
    const many = '{"value":"first"}\n'.repeat(1_000);
    socket.write(post(many) + post('{"value":"second"}') + get("/v1/offsets"));
    const answers = await readUntil(socket, '"next":');
    assert.match(answers, /"offsets":\[0,1,.*"offsets":\[1000\].*"next":/s);
    socket.destroy();
  });

  test("start only when earlier ones are answered, and never if the connection closes first", async () => {
    const begun: string[] = [];
    const ended = new EventEmitter();
    const calls: CallObserver = {
      ...silentCallObserver,
      begin: (kind, facts) => {
        begun.push(kind.method);
        const call = silentCallObserver.begin(kind, facts);
        return { ...call, end: (code) => void ended.emit(code) };
      },
    };
    await using server = await HttpServer.start({ calls });
    await server.post("/", RECORD);
    const socket = await server.connect();
    socket.write(get("/healthz") + get("/v1/records?follow=true") + get("/?offset=0").repeat(9));
    await readUntil(socket, '"offset":0');
    const left = once(ended, "499");
    socket.destroy();
    await left;
    await server.gateway.close();
    assert.deepEqual(begun, ["POST /", "GET /healthz", "GET /v1/records"]);
  });

  test("continue after answers that Node gives itself", async () => {
    await using server = await HttpServer.start();
    const socket = await server.connect();
    const unexpected = get("/healthz").replace("\r\n\r\n", "\r\nExpect: wonders\r\n\r\n");
    for (let round = 0; round < 2; round++) {
      socket.write(unexpected + get("/v1/offsets"));
      assert.match(await readUntil(socket, '"next":'), /417 .*200 /s);
    }
    socket.destroy();
  });

  test("are limited in number", async () => {
    await using server = await HttpServer.start({ limits: { requestsAheadMax: 9 } });
    const socket = await server.connect();
    socket.write(get("/healthz").repeat(10));
    await readUntil(socket, "ok");
    socket.write(get("/v1/records?follow=true") + get("/healthz").repeat(9));
    await readUntil(socket, "ndjson");
    socket.write(get("/healthz"));
    await once(socket.resume(), "close");
  });
});
