/** The users of the Kafka port on HTTP and gRPC. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { Agent as HttpsAgent, request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import { connect as connectTls } from "node:tls";
import { basicAuthorization, type Fields, silentObserver } from "../../src/base/index.ts";
import { connect as connectBrowser } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { RAFT_ALPN } from "../../src/cluster/transport/index.ts";
import { LOG_METHODS } from "../../src/api/codecs/index.ts";
import type { AgentConfig } from "../../src/agent/index.ts";
import { userLine } from "../../src/server/auth/index.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import { startCluster } from "../support/cluster.ts";
import { BOOK_POLICY, credentials, writeServerFiles } from "../support/credentials.ts";
import { makeFolder } from "../support/program.ts";
import { runCli, startServer } from "../support/server.ts";
import { until } from "../support/until.ts";

const ROOT = { username: "root", password: " sé:cret " };
const READER = { username: "team:reader", password: "reader's" };
const LINES = await Promise.all(
  [ROOT, READER].map((each) => userLine(each.username, each.password)),
);
const NO_POLICY = { aclPolicyFile: "", aclModelFile: "" };
const UNAUTHENTICATED = { code: "UNAUTHENTICATED" };
const as = (user: typeof ROOT) => ({ authorization: basicAuthorization(user) ?? "" });

async function secured(t: TestContext, more: Partial<AgentConfig> = {}) {
  const made = await credentials();
  const ca = made.authority.cert;
  const folder = makeFolder(t);
  const files = writeServerFiles(folder, made, `${BOOK_POLICY}p, team:reader, *, consume\n`);
  const kafkaUsersFile = join(folder, "users");
  writeFileSync(kafkaUsersFile, LINES.join("\n"));
  let logged = "";
  const log = (_level: string, event: string, fields?: Fields) =>
    void (logged += `${event} ${JSON.stringify(fields)}\n`);
  const settings = { ...files, kafkaUsersFile, ...more };
  const { rpcAddress } = await startServer(t, settings, { observer: { ...silentObserver, log } });
  const agent = new HttpsAgent({ ca, keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  const open = async (path: string, headers = {}, body?: string) => {
    const method = body === undefined ? "GET" : "POST";
    const asked = request(`https://${rpcAddress}${path}`, { method, agent, headers }).end(body);
    return ((await once(asked, "response")) as [IncomingMessage])[0];
  };
  const append = async (headers = {}) =>
    (await open("/v1/records", headers, '{"value":"a"}')).resume();
  const status = async (headers = {}) => (await append(headers)).statusCode;
  const client = (user = {}) => connect(rpcAddress, { tls: { ca }, ...user });
  return {
    made,
    ca,
    folder,
    settings,
    rpcAddress,
    open,
    append,
    status,
    client,
    logged: () => logged,
  };
}

test("passwords beside certificates and an access list", async (t) => {
  const server = await secured(t, { httpAllowOrigin: ["*", "https://named.example"] });
  const { ca, rpcAddress, status } = server;

  await t.test("each request of a connection has its own user", async () => {
    assert.equal(await status(as(ROOT)), 200);
    assert.equal(await status(), 401);
    assert.equal(await status(as(READER)), 403);
    assert.equal(await status(as({ ...ROOT, password: "mistyped" })), 401);
    assert.equal(await status({ authorization: `Basic ${btoa("mistyped")}` }), 401);
    assert.equal(await status(as(ROOT)), 200);
    assert.match(server.logged(), /the password for root is wrong/);
    assert.doesNotMatch(server.logged(), /mistyped|cret/);
  });

  await t.test(
    "a wrong password fails a call that needs no permission, but no health check",
    async () => {
      const wrong = as({ ...ROOT, password: "mistyped" });
      assert.equal((await server.open("/v1/quotas", wrong)).resume().statusCode, 401);
      assert.equal((await server.open("/healthz", wrong)).resume().statusCode, 200);
    },
  );

  await t.test("the Node client and the command line", async () => {
    await using root = server.client(ROOT);
    await using reader = server.client(READER);
    await using certified = server.client({ tls: { ca, ...server.made.root } });
    await using unknown = server.client({ ...ROOT, username: "eve" });
    await certified.produce({ value: "b" });
    await root.produce({ value: "last" });
    await assert.rejects(reader.produce({ value: "c" }), { code: "PERMISSION_DENIED" });
    await assert.rejects(unknown.offsets(), {
      ...UNAUTHENTICATED,
      message: /invalid username or password/,
    });
    const args = ["consume", "-a", rpcAddress, "--tls-ca-file", server.settings.serverTlsCaFile];
    const file = join(server.folder, "password");
    writeFileSync(file, `${ROOT.password}\n`);
    const env = { PROGLOG_USERNAME: "root", PROGLOG_PASSWORD: ROOT.password };
    assert.match((await runCli(args, { env })).stdout, /last/);
    args.push("--username", "root");
    assert.match((await runCli([...args, "--password-file", file])).stdout, /last/);
    assert.match((await runCli(args)).stderr, /set PROGLOG_PASSWORD/);
  });

  await t.test("a mirror can have another user than its original", async (sub) => {
    const target = await secured(sub);
    const fileOf = ({ password }: typeof ROOT, folder: string): string => {
      writeFileSync(join(folder, "password"), password);
      return join(folder, "password");
    };
    const args = ["mirror", "--from", rpcAddress, "--to", target.rpcAddress, "--until-end"];
    args.push("--tls-ca-file", server.settings.serverTlsCaFile, "--timeout", "60");
    args.push("--username", READER.username, "--password-file", fileOf(READER, server.folder));
    args.push("--to-username", ROOT.username);
    assert.match((await runCli(args)).stderr, /must be specified together/);
    args.push("--to-password-file", fileOf(ROOT, target.folder));
    const { code, stderr } = await runCli(args);
    assert.equal(code, 0, stderr);
  });

  await t.test("calls that wait for the check keep their messages and their end", async () => {
    const session = connectHttp2(`https://${rpcAddress}`, { ca });
    const call = async (path: string, body: Buffer) => {
      const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc" };
      const stream = session.request({ ...headers, ...as(ROOT) }).end(body);
      const answer: Record<string, unknown> = {};
      for (const event of ["response", "trailers"]) {
        stream.on(event, (more: object) => Object.assign(answer, more));
      }
      await once(stream.resume(), "close");
      return answer["grpc-status"];
    };
    const { GetOffsets, ProduceStream } = LOG_METHODS;
    const calls = [
      call(GetOffsets.path, Buffer.alloc(5)),
      call(ProduceStream.path, Buffer.alloc(0)),
    ];
    assert.deepEqual(await Promise.all(calls).finally(() => session.close()), ["0", "0"]);
  });

  await t.test(
    "a browser is not asked to store a password, and other pages cannot use one",
    async () => {
      const challenge = async (headers = {}) =>
        (await server.append(headers)).headers["www-authenticate"] ?? "";
      assert.match(await challenge(), /^Basic /);
      assert.match(await challenge({ "sec-fetch-site": "none" }), /^Password /);
      assert.equal(await status({ ...as(ROOT), origin: "https://other.example" }), 403);
      assert.equal(await status({ ...as(ROOT), "sec-fetch-site": "same-site" }), 403);
      assert.equal(await status({ ...as(ROOT), origin: "https://named.example" }), 200);
    },
  );

  await t.test("the protocol between servers still needs a certificate", async () => {
    const port = Number(rpcAddress.split(":")[1]);
    const socket = connectTls({ host: "127.0.0.1", port, ca, ALPNProtocols: [RAFT_ALPN] });
    assert.equal(await text(socket).catch(() => ""), "");
    await until(() => server.logged().includes("does not identify a server of this cluster"));
  });
});

for (const [name, more] of Object.entries({
  with: {},
  without: { ...NO_POLICY, serverTlsCaFile: "" },
})) {
  test(`a removed user loses its streams, ${name} an access list`, async (t) => {
    const server = await secured(t, more);
    await using root = server.client(ROOT);
    await using reader = server.client(READER);
    await using anonymous = server.client();
    await assert.rejects(anonymous.offsets(), UNAUTHENTICATED);
    await root.produce({ value: "a" });
    const lost = reader.records({ follow: true })[Symbol.asyncIterator]();
    const kept = root.records({ follow: true })[Symbol.asyncIterator]();
    await Promise.all([lost.next(), kept.next()]);
    const events = await server.open("/v1/records?follow=true", {
      ...as(READER),
      accept: "text/event-stream",
    });
    writeFileSync(server.settings.kafkaUsersFile, LINES[0] ?? "");
    await assert.rejects(lost.next(), { ...UNAUTHENTICATED, message: /was removed/ });
    assert.match(await text(events), /was removed/);
    await assert.rejects(reader.offsets(), UNAUTHENTICATED);
    await root.produce({ value: "b" });
    assert.equal((await kept.next()).done, false);
    writeFileSync(server.settings.kafkaUsersFile, LINES.join("\n"));
    await until(() => reader.offsets().then(Boolean, () => false));
  });
}

test("passwords need TLS, but no other setting", async (t) => {
  const server = await secured(t, { ...NO_POLICY, basicAuth: false, serverTlsCaFile: "" });
  assert.equal(await server.status(as(ROOT)), 200);
  assert.equal(await server.status(), 401);
  const { kafkaUsersFile } = server.settings;
  await assert.rejects(
    startServer(t, { basicAuth: true, kafkaUsersFile }),
    /without --server-tls-cert-file/,
  );
  assert.throws(() => connectBrowser(`http://${server.rpcAddress}`, ROOT), /only be sent over TLS/);
  await using client = connect((await startServer(t)).rpcAddress, ROOT);
  await assert.rejects(client.offsets(), /TLS/);
});

test("a follower passes on the calls of a user with that user's permissions", async (t) => {
  const secure = await clusterCredentials(2);
  const kafkaUsersFile = join(makeFolder(t), "users");
  writeFileSync(kafkaUsersFile, LINES.join("\n"));
  const settings = { kafkaUsersFile, fsync: "relaxed" } as const;
  const cluster = await startCluster(t, 2, { settings, settingsFor: secure.settingsFor });
  t.after(secure.remove);
  const leader = await cluster.untilLed();
  const address = `ipv4:${cluster.agents.find((each) => each !== leader)?.rpcAddress}`;
  const tls = { ca: secure.made.authority.cert };
  await using root = connect(address, { tls, ...ROOT });
  await using reader = connect(address, { tls, ...READER });
  await root.groupPage();
  await assert.rejects(reader.groupPage(), { code: "PERMISSION_DENIED" });
});
