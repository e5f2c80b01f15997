import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import type { IncomingMessage } from "node:http";
import { connect as dial } from "node:net";
import { hostname } from "node:os";
import { describe, test } from "node:test";
import { Client as GrpcClient, credentials } from "@grpc/grpc-js";
import { check, checks } from "./testing/health-checks.ts";
import { readUntil } from "../../test/support/http-call.ts";
import {
  callHeaders,
  END_HEADERS,
  frame,
  FRAME,
  number32,
  PREFACE,
} from "../../test/support/http2-frames.ts";
import { startServer } from "../../test/support/server.ts";
import { silentObserver } from "#base";
import { completeConfig } from "./config/config.ts";
import type { AgentConfig } from "./config/settings.ts";
import { acceptedHosts, ownHosts } from "./accepted-hosts.ts";
import { HealthListener } from "./health-listener.ts";

/** The port without TLS: its responses during the start, while the server runs, and at its end. */
describe("the health port", () => {
  test("distinguishes startup, liveness and readiness while a server starts", async () => {
    const config = completeConfig({ healthPort: "auto", bindAddr: "127.0.0.1:0" });
    const state = { ready: false, reason: "the server is catching up with the leader" } as const;
    const listener = await HealthListener.open(config, {
      observer: silentObserver,
      readiness: () => state,
    });
    assert.ok(listener !== undefined);
    try {
      const at = listener.address;
      const off = "NOT_SERVING";
      const on = "SERVING";
      assert.deepEqual(await checks(at), { startup: off, readiness: off, liveness: on, "": off });
      listener.setStarted();
      assert.deepEqual(await checks(at), { startup: on, readiness: off, liveness: on, "": off });
      const readyz = await fetch(`http://${at}/readyz`);
      assert.equal(readyz.status, 503);
      assert.deepEqual(await readyz.json(), {
        status: "the server is catching up with the leader",
      });
      assert.equal((await fetch(`http://${at}/metrics`)).status, 404);
      listener.setReady(true);
      assert.deepEqual(await checks(at), { startup: on, readiness: on, liveness: on, "": on });
      assert.match(await check(at, "log.v1.Log"), /unknown/i);
    } finally {
      await listener.close();
    }
  });

  test("reports a single server as ready, and gives no access to its log", async (t) => {
    const agent = await startServer(t, { healthPort: "auto" });
    const at = agent.healthAddress ?? assert.fail();
    for (const status of Object.values(await checks(at))) assert.equal(status, "SERVING");
    assert.equal((await fetch(`http://${at}/healthz`)).status, 200);
    assert.equal((await fetch(`http://${at}/readyz`)).status, 200);
    assert.match(await (await fetch(`http://${at}/metrics`)).text(), /^proglog_ready 1$/m);
    for (const path of ["/", "/?offset=0", "/v1/records", "/v1/servers", "/openapi.json", "//"]) {
      assert.equal((await fetch(`http://${at}${path}`)).status, 404, path);
    }
    const post = await fetch(`http://${at}/healthz`, {
      method: "POST",
      body: "x".repeat(1_000_000),
    });
    assert.equal(post.status, 404);
    const produce = new GrpcClient(at, credentials.createInsecure());
    const code = await new Promise((resolve) => {
      const bytes = (value: Buffer): Buffer => value;
      produce.makeUnaryRequest("/log.v1.Log/Produce", bytes, bytes, Buffer.alloc(0), (error) =>
        resolve(error?.code),
      );
    });
    produce.close();
    assert.equal(code, 12, "UNIMPLEMENTED");
    assert.equal(agent.commitLog.highWatermark, 0);
  });

  test("closes idle connections of every protocol", async () => {
    const config = completeConfig({ healthPort: "auto", bindAddr: "127.0.0.1:0" });
    const readiness = () => ({ ready: true }) as const;
    const listener = await HealthListener.open(config, {
      observer: silentObserver,
      readiness,
      silenceMsMax: 100,
    });
    assert.ok(listener !== undefined);
    try {
      const [host = "", port = ""] = listener.address.split(":");
      const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
      const settings = "\0\0\0\x04\0\0\0\0\0";
      for (const begun of [`${preface}${settings}`, "GET /healthz HTTP/1.1\r\nHost: x\r\n"]) {
        const socket = dial(Number(port), host);
        socket.on("error", () => undefined).resume();
        socket.write(begun);
        await once(socket, "close", { signal: AbortSignal.timeout(5_000) });
      }
    } finally {
      await listener.close();
    }
  });

  test("closes a connection that sends too many requests ahead of their answers", async () => {
    const config = completeConfig({ healthPort: "auto", bindAddr: "127.0.0.1:0" });
    const readiness = () => ({ ready: true }) as const;
    let asked = 0;
    const metrics = (): string => `asked ${(asked += 1)}\n`;
    const listener = await HealthListener.open(config, {
      observer: silentObserver,
      readiness,
      metrics,
    });
    assert.ok(listener !== undefined);
    try {
      const [host = "", port = ""] = listener.address.split(":");
      const get = "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n";
      const patient = dial(Number(port), host);
      patient.write(get.repeat(9));
      await readUntil(patient, "asked 9");
      patient.destroy();
      const greedy = dial(Number(port), host);
      greedy.on("error", () => undefined).resume();
      greedy.write(get.repeat(1_000));
      await once(greedy, "close");
      assert.ok(asked < 30, `${asked} were answered`);
    } finally {
      await listener.close();
    }
  });

  test("survives a call that its client resets before the answer", async () => {
    const config = completeConfig({ healthPort: "auto", bindAddr: "127.0.0.1:0" });
    const readiness = () => ({ ready: true }) as const;
    const listener = await HealthListener.open(config, { observer: silentObserver, readiness });
    assert.ok(listener !== undefined);
    try {
      const [host = "", port = ""] = listener.address.split(":");
      const socket = dial(Number(port), host);
      socket.on("error", () => undefined).resume();
      const closed = new Promise((resolve) => socket.once("close", resolve));
      socket.write(PREFACE);
      socket.write(frame(FRAME.settings, 0, 0, Buffer.alloc(0)));
      // One write, so that the server reads the reset before it handles the call.
      const paths = ["/no.Service/Method", "/grpc.health.v1.Health/Check"];
      for (const [index, path] of paths.entries()) {
        const id = 2 * index + 1;
        const call = frame(FRAME.headers, END_HEADERS, id, callHeaders(path));
        socket.write(Buffer.concat([call, frame(FRAME.reset, 0, id, number32(8))]));
      }
      socket.end();
      await closed;
      assert.equal(await check(listener.address, "liveness"), "SERVING");
    } finally {
      await listener.close();
    }
  });

  test("closes without waiting for open connections", async (t) => {
    const agent = await startServer(t, { healthPort: "auto" });
    const [host = "", port = ""] = (agent.healthAddress ?? "").split(":");
    const socket = dial(Number(port), host);
    socket.on("error", () => undefined);
    socket.write("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n");
    await new Promise((resolve) => socket.once("data", resolve));
    const closed = new Promise((resolve) => socket.once("close", resolve));
    await agent.close();
    await closed;
  });

  test("is off by default, and cannot be the same as another port", async (t) => {
    assert.equal((await startServer(t)).healthAddress, undefined);
    assert.throws(
      () => completeConfig({ rpcPort: 8400, healthPort: 8400 }),
      /--health-port and --rpc-port are both 8400/,
    );
  });
});

const EVERYWHERE = { bindAddr: "0.0.0.0:8401", insecure: true };

interface Case {
  readonly settings: Partial<AgentConfig>;
  readonly accepted: readonly string[];
  readonly rejected: readonly string[];
}

const CASES: Readonly<Record<string, Case>> = {
  "without TLS beyond loopback: addresses, private names and its own": {
    settings: { ...EVERYWHERE, advertiseRpcAddr: "Log-0.example.com:8400" },
    accepted: [
      "192.168.1.5",
      "[fd00::7]",
      "log-0",
      "log.localhost",
      "nas.local",
      "proglog.default.svc",
      "proglog.default.svc.cluster.local",
      "ip-10-0-0-1.ec2.internal",
      "log-0.example.com",
      hostname().toLowerCase(),
    ],
    rejected: [
      "evil.example",
      "log-1.example.com",
      "example.com",
      "127.0.0.1.evil.example",
      "localhost.evil.example",
      "evil.notlocal",
      "local.example",
      "[evil.example]",
    ],
  },
  "without TLS on loopback: the names in its settings only": {
    settings: { advertiseHttpAddr: "log.example.com:80" },
    accepted: ["127.0.0.1", "log.example.com"],
    rejected: ["evil.example", "evil.local", "evil", "10.0.0.8"],
  },
  "names and origins that are allowed": {
    settings: {
      httpAllowHost: ["Log.Example.org", "bücher.example"],
      httpAllowOrigin: ["http://console.example:3000"],
    },
    accepted: ["log.example.org", "xn--bcher-kva.example", "console.example"],
    rejected: ["example.org", "evil.example"],
  },
  "all hosts are allowed": {
    settings: { ...EVERYWHERE, httpAllowHost: ["*"] },
    accepted: ["evil.example"],
    rejected: [],
  },
  "all origins are allowed": {
    settings: { httpAllowOrigin: ["*"] },
    accepted: ["evil.example"],
    rejected: [],
  },
  "with TLS: the browser compares the name with the certificate": {
    settings: {
      bindAddr: "0.0.0.0:8401",
      serverTlsCertFile: "cert.pem",
      serverTlsKeyFile: "key.pem",
      serverTlsCaFile: "ca.pem",
    },
    accepted: ["log.example.com"],
    rejected: [],
  },
};

describe("hosts that the HTTP API accepts", () => {
  for (const [name, { settings, accepted, rejected }] of Object.entries(CASES)) {
    test(name, () => {
      const accepts = acceptedHosts(completeConfig(settings));
      const hosts = [...accepted, ...rejected];
      assert.deepEqual(hosts.filter(accepts), accepted);
    });
  }

  test("neither a wildcard nor a private name makes a page the server's own", () => {
    const hosts = ["log.example", "10.0.0.8", "evil.example", "evil.local", "evil", "*"];
    const settings = { ...EVERYWHERE, httpAllowHost: ["*", "log.example"], httpAllowOrigin: ["*"] };
    assert.deepEqual(hosts.filter(ownHosts(completeConfig(settings))), ["log.example", "10.0.0.8"]);
  });

  test("without TLS, a server beyond loopback rejects a domain of the public DNS", async (t) => {
    const advertiseRpcAddr = "log-0:8400";
    const agent = await startServer(t, { bindAddr: "0.0.0.0:0", insecure: true, advertiseRpcAddr });
    const port = Number(agent.rpcAddress.split(":").at(-1));
    /** With an origin, it is a POST of that page. */
    const get = async (host: string, path = "/v1/offsets", origin?: string) => {
      const how = origin ? { method: "POST", headers: { host, origin } } : { headers: { host } };
      const call = request({ host: "127.0.0.1", port, path, ...how });
      call.end(origin && "{}");
      const [response] = (await once(call, "response")) as [IncomingMessage];
      let text = "";
      for await (const chunk of response) text += String(chunk);
      return { status: response.statusCode, text };
    };
    for (const host of [`127.0.0.1:${port}`, "localhost:8400", "log-0:8400", "172.18.0.2:8403"]) {
      assert.equal((await get(host)).status, 200, host);
    }
    const { status, text } = await get(`evil.example:${port}`);
    assert.equal(status, 403);
    assert.equal((await get("balancer.example", "/readyz")).status, 200);
    assert.match(text, /the host \\"evil\.example:\d+\\" .* --http-allow-host/);

    // Any machine of the network can claim a private name, so its pages only read.
    const create = "/v1/topics?topic=a";
    assert.equal((await get("log.local", "/v1/search", "http://log.local")).status, 200);
    assert.equal((await get("log.local", "/v1/search", "http://evil.local")).status, 403);
    assert.equal((await get("evil.example", "/v1/search", "http://evil.example")).status, 403);
    assert.match((await get("log.local", create, "http://log.local")).text, /--http-allow-host/);
    assert.equal((await get("log-0:8400", create, "http://log-0:8400")).status, 200);
  });
});
