/** What a client without credentials gets on every port, under each way to configure authentication. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { createSecureContext } from "node:tls";
import { IpcClient } from "../../src/agent/index.ts";
import type { Agent, AgentConfig } from "../../src/agent/index.ts";
import { userLine } from "../../src/server/auth/index.ts";
import { credentials, writeServerFiles } from "../support/credentials.ts";
import { TestIssuer } from "../support/issuer.ts";
import { freePort } from "../system/support/ports.ts";
import { makeFolder } from "../support/program.ts";
import { startServer } from "../support/server.ts";
import {
  askKafka,
  callMethods,
  greetAsServer,
  GRPC_METHODS,
  requestRoutes,
} from "./anonymous-calls.ts";
import type { Outcome, Outcomes, Port } from "./anonymous-calls.ts";

type Part = "TLS" | "CA" | "users" | "tokens" | "ACL";

/** Every valid combination that has a way to log in. Tokens need an ACL, and a CA needs TLS. */
const WAYS: readonly (readonly Part[])[] = (["TLS", "CA", "users", "tokens", "ACL"] as const)
  .reduce<Part[][]>((ways, part) => ways.flatMap((way) => [way, [...way, part]]), [[]])
  .filter((way) => way.includes("CA") || way.includes("users") || way.includes("tokens"))
  .filter((way) => !way.includes("tokens") || way.includes("ACL"))
  .filter((way) => !way.includes("CA") || way.includes("TLS"));

const HEALTH_CHECKS = GRPC_METHODS.filter((path) => path.startsWith("/grpc.health.v1.Health/"));
const PROBES = ["GET /healthz", "HEAD /healthz", "GET /readyz", "HEAD /readyz"];
const CONSOLE = ["GET /console/", "HEAD /console/"];
const KAFKA_LOGIN = ["ApiVersions", "SaslHandshake", "SaslAuthenticate"];
const NAME = "one";
const LOOPBACK = { host: "127.0.0.1", advertisedHost: "127.0.0.1" };
const USERS = await userLine("root", "secret");

/** The addresses in `Agent` that the test below calls. Gossip has a shared key instead of a login. */
const ADDRESSES = [
  ...["rpcAddress", "httpAddress", "externalAddress", "registryAddress", "healthAddress"],
  ...["kafkaAddress", "kafkaExternalAddress", "gossipAddress"],
];

async function start(t: TestContext, way: readonly Part[]) {
  const made = await credentials();
  const folder = makeFolder(t);
  const { serverTlsCaFile, aclPolicyFile, serverTlsCertFile, serverTlsKeyFile } = writeServerFiles(
    folder,
    made,
  );
  const kafkaUsersFile = join(folder, "users");
  writeFileSync(kafkaUsersFile, USERS);
  const parts: Record<Part, Partial<AgentConfig>> = {
    TLS: { serverTlsCertFile, serverTlsKeyFile },
    CA: { serverTlsCaFile },
    users: { kafkaUsersFile },
    tokens: (await TestIssuer.start(t)).settings,
    ACL: { aclPolicyFile },
  };
  const serf = { host: LOOPBACK.host, port: await freePort() };
  const settings: Partial<AgentConfig> = {
    nodeName: NAME,
    fsync: "relaxed",
    console: true,
    healthPort: "auto",
    externalPort: "auto",
    advertiseExternalAddr: "127.0.0.1:1",
    kafkaPort: "auto",
    kafkaExternalPort: "auto",
    advertiseKafkaExternalAddr: "127.0.0.1:2",
    serfRpcAddr: `${serf.host}:${serf.port}`,
    serfRpcAuth: "token",
  };
  for (const part of way) Object.assign(settings, parts[part]);
  const agent = await startServer(t, settings, { registryListener: LOOPBACK });
  await agent.whenReady;
  const tls = way.includes("TLS") ? createSecureContext({ ca: made.authority.cert }) : undefined;
  const portOf = (address: Agent["httpAddress"]): Port => ({
    address: address ?? assert.fail("the port is not open"),
    tls,
  });
  return { agent, portOf, serf };
}

/** Asserts that exactly the requests in `open` respond, and that all others have one of the `rejections`. */
function assertOnly(
  open: readonly string[],
  outcomes: Outcomes,
  rejections: readonly Outcome[],
): void {
  const others = [...outcomes].filter(([, outcome]) => !rejections.includes(outcome));
  assert.deepEqual(new Map(others), new Map(open.map((name) => [name, "responds"])));
}

for (const way of WAYS) {
  test(`with ${way.join(", ")}, only health checks, the login and the console's files respond`, async (t) => {
    const { agent, portOf, serf } = await start(t, way);
    const addresses = Object.keys(agent).filter((name) => name.endsWith("Address"));
    assert.deepEqual(new Set(addresses), new Set(ADDRESSES), "a new port needs its calls here");
    // If certificates are the only way to log in, the TLS handshake already fails.
    const hasHandshake = way.includes("users") || way.includes("tokens");
    const served = (names: readonly string[]) => (hasHandshake ? names : []);
    const rejection = hasHandshake ? "unauthenticated" : "closed";

    for (const address of [agent.rpcAddress, agent.externalAddress]) {
      assertOnly(served(HEALTH_CHECKS), await callMethods(portOf(address)), [rejection]);
    }
    for (const address of [agent.rpcAddress, agent.externalAddress, agent.httpAddress]) {
      const outcomes = await requestRoutes(portOf(address));
      assertOnly(served([...PROBES, ...CONSOLE]), outcomes, [rejection]);
    }
    assertOnly([], await requestRoutes(portOf(agent.registryAddress)), [rejection, "absent"]);
    for (const address of [agent.kafkaAddress, agent.kafkaExternalAddress]) {
      assertOnly(served(KAFKA_LOGIN), await askKafka(portOf(address)), ["closed"]);
    }
    assert.equal(await greetAsServer(portOf(agent.rpcAddress), NAME), "closed");

    // These metrics contain no names: see health-metrics.slow.test.ts.
    const health = { ...portOf(agent.healthAddress), tls: undefined };
    assertOnly(HEALTH_CHECKS, await callMethods(health), ["absent"]);
    const metrics = ["GET /metrics", "HEAD /metrics"];
    assertOnly([...PROBES, ...metrics], await requestRoutes(health), ["absent"]);

    await using tool = await IpcClient.connect({ ...serf, timeoutMs: 60_000 });
    await assert.rejects(tool.event("test", new Uint8Array(), false), { code: "UNAUTHENTICATED" });
  });
}

// An invalid request would close the connection too.
test("without authentication, the same Kafka requests and the same hello get responses", async (t) => {
  const { agent, portOf } = await start(t, []);
  assertOnly([], await askKafka(portOf(agent.kafkaAddress)), ["responds"]);
  assert.equal(await greetAsServer(portOf(agent.rpcAddress), NAME), "responds");
});

for (const name of ["kafkaListener", "registryListener"]) {
  test(`${name} beyond loopback needs authentication, like the other ports`, async (t) => {
    const listener = { host: "0.0.0.0", advertisedHost: "localhost" };
    await assert.rejects(startServer(t, { kafkaPort: "auto" }, { [name]: listener }), {
      code: "CONFIGURATION",
      message: new RegExp(`^${name} 0\\.0\\.0\\.0 is not a loopback address.* --insecure`),
    });
  });
}
