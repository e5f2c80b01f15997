/** The principals of tokens are longer than those of certificates, and have more kinds of characters. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { text as textOf } from "node:stream/consumers";
import { test } from "node:test";
import { DESCRIBE_ACLS } from "../../src/protocols/kafka/messages/index.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import { startCluster } from "../support/cluster.ts";
import { hearing } from "../support/heard.ts";
import { TestIssuer } from "../support/issuer.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { PRINCIPALS, SUBJECTS } from "../support/principals.ts";
import { runCli } from "../support/server.ts";
import { policyOf, PrincipalUses } from "./principal-uses.ts";

const ANY = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
const rateOf = (at: number): number => 1e8 + at;

test("the principals of tokens stay intact", async (t) => {
  const issuer = await TestIssuer.start(t);
  const secure = await clusterCredentials(2);
  const { root: tls } = secure;
  const policy = `${policyOf()}\np, auth0|abc, default, consume`;
  const { observer, events } = hearing();
  const cluster = await startCluster(t, 2, {
    settings: {
      ...issuer.settings,
      kafkaPort: "auto",
      fsync: "relaxed",
      telemetry: true,
    },
    settingsFor: (at) => {
      writeFileSync(secure.settingsFor(at).aclPolicyFile ?? "", policy);
      return secure.settingsFor(at);
    },
    optionsFor: () => ({ observer }),
  });
  t.after(secure.remove);
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  const uses = new PrincipalUses(issuer, tls);
  const fileOf = (name: string, text: string): string => {
    writeFileSync(join(cluster.folder, name), text, { mode: 0o600 });
    return join(cluster.folder, name);
  };
  const asRoot = [
    ...["--address", follower.rpcAddress, "--tls-ca-file", fileOf("ca.pem", tls.ca)],
    ...[
      "--tls-cert-file",
      fileOf("root.pem", tls.cert),
      "--tls-key-file",
      fileOf("key.pem", tls.key),
    ],
  ];
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runCli(args);
    assert.equal(code, 0, stderr);
    return stdout;
  };

  await t.test("in the policy, which warns only about the line without the prefix", () => {
    const unmatched = events.filter(({ event }) => event === "policy.line-unmatched");
    const last = policy.split("\n").length;
    assert.deepEqual(
      unmatched.map(({ fields }) => fields["line"]),
      [last, last],
    );
  });

  await t.test("in forwarded calls, and as owners", async () => {
    await uses.useForwarded(follower);
    await uses.useKafka(leader);
    await uses.checkForwarded(follower);
    await uses.checkKafka(leader);
  });

  await t.test("in quotas, the list of clients and metrics", async () => {
    for (const [at, user] of PRINCIPALS.entries()) {
      await run("quota", "set", "--user", user, "--producer-byte-rate", `${rateOf(at)}`, ...asRoot);
    }
    await using root = uses.root(follower);
    const { clients } = await root.clients();
    const table = await run("clients", ...asRoot);
    const scrape = get(`https://${follower.rpcAddress}/metrics`, { ...tls, agent: false });
    const [response] = (await once(scrape, "response")) as [IncomingMessage];
    const metrics = await textOf(response);
    for (const [at, principal] of PRINCIPALS.entries()) {
      await using client = uses.client(follower, SUBJECTS[at] ?? assert.fail());
      assert.equal((await client.permissions()).subject, principal);
      assert.deepEqual(await client.quotas(), [{ user: principal, producerByteRate: rateOf(at) }]);
      assert.ok(clients.some((listed) => listed.principal === principal));
      assert.ok(table.includes(principal), table);
      assert.ok(metrics.includes(`principal=${JSON.stringify(principal)}`), principal);
    }
  });

  await t.test("in DescribeAcls", async () => {
    using client = await KafkaClient.open(leader.kafkaAddress ?? "", tls.ca, tls);
    for (const principal of PRINCIPALS) {
      const principalFilter = `User:${principal}`;
      const filter = { ...ANY, resourceNameFilter: null, hostFilter: null, principalFilter };
      const { resources } = await client.ask(DESCRIBE_ACLS, 3, filter);
      const named = resources.flatMap(({ acls }) => acls.map((acl) => acl.principal));
      assert.deepEqual(new Set(named), new Set([principalFilter]));
    }
  });

  const backup = join(cluster.folder, "backup");
  const check = async (agent = cluster.leader ?? assert.fail()): Promise<void> => {
    await uses.checkForwarded(agent);
    await uses.checkKafka(agent);
    await using root = uses.root(agent);
    assert.deepEqual((await root.quotas()).map(({ user }) => user).sort(), PRINCIPALS.toSorted());
  };

  await t.test("after a restart", async () => {
    await run("backup", backup, ...asRoot);
    await follower.close();
    const restarted = await cluster.start(cluster.agents.indexOf(follower));
    await cluster.lead(restarted);
    await check(restarted);
  });

  await t.test("after a restore", async () => {
    await Promise.all(cluster.agents.splice(0).map((agent) => agent.close()));
    const dataDir = join(cluster.folder, "a");
    rmSync(dataDir, { recursive: true });
    await run("restore", backup, "--data-dir", dataDir);
    await cluster.start(0);
    await check(await cluster.untilLed());
  });
});
