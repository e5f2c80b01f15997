import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { keyOf } from "../../../src/agent/config/settings.ts";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { ProglogError } from "../../../src/base/index.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { keysRefreshMs, tokenClockToleranceMs } from "../../../src/server/auth/limits.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { clusterCredentials } from "../../support/cluster-credentials.ts";
import type { ClientTlsPem } from "../../support/cluster-credentials.ts";
import { until } from "../../support/until.ts";
import type { AgentProcess } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { AUDIENCE, OidcProvider, SECRET } from "./tokens/provider.ts";
import { commandOf, Service, SERVICES } from "./tokens/services.ts";
import type { ServiceName } from "./tokens/services.ts";

const LIFETIME_S = 30;
const LIFETIMES = 3;
/** For tokens that must outlast a part. */
const HOUR_S = 3_600;
const LOOK_MS = 200;
const KAFKA_CLIENTS: readonly ServiceName[] = ["java", "librdkafka", "kafkajs", "platformatic"];
/** kafkajs's default producer is not idempotent. */
const MAY_APPEND_TWICE: readonly ServiceName[] = ["kafkajs"];
/** These rejoin their group after a leader change, and resume at its committed offset. */
const MAY_READ_TWICE: readonly ServiceName[] = ["kafkajs", "platformatic"];
/** How each client reports a rejected login. */
const FATAL = /SASL|Authentication|UNAUTHENTICATED|PERMISSION_DENIED|Authorization/i;

interface Scene {
  readonly provider: OidcProvider;
  readonly cluster: ClusterProcesses;
  readonly services: readonly Service[];
  /** The operator's certificate. */
  readonly tls: ClientTlsPem;
  /** The server of the browser client, which knows no other. It keeps running. */
  readonly spared: number;
  readonly progress: () => Promise<unknown>;
  /** Kills a server, and starts it again once there is a leader. */
  readonly restart: (at: number) => Promise<void>;
  /** The output of all servers so far. */
  readonly logs: () => string;
}

const PARTS = [
  { lifetimeS: LIFETIME_S, play: renewTokens },
  { lifetimeS: HOUR_S, play: restartWithoutProvider },
] as const;

export const proof: Proof = {
  name: "tokens",
  title: `Java, librdkafka, kafkajs, Platformatic and both of our clients use tokens of oidc-provider for ${LIFETIMES} lifetimes, through a key rotation and \`kill -9\` of the leader. In the second part a server restarts and leads while the provider is down`,
  parts: PARTS.length,
  run: (part) => inFolder((folder) => run(folder, PARTS[part] ?? assert.fail())),
  summary(parts) {
    const tokensMin = total(parts, "tokensMin");
    const renewed = tokensMin === 0 ? "" : `each client got at least ${tokensMin} tokens; `;
    return (
      `${total(parts, "acknowledged")} acknowledged records, none lost, and ${total(parts, "repeated")} repeated where the client allows it; ` +
      `${renewed}${total(parts, "failedCalls")} calls failed, none at a login`
    );
  },
};

async function renewTokens(scene: Scene): Promise<Figures> {
  const { provider, cluster, services, progress } = scene;
  // The first tokens are no longer accepted after one lifetime and the tolerance.
  const lasting = sleep(1_000 * LIFETIMES * LIFETIME_S + tokenClockToleranceMs);
  const oldToken = await provider.tokenFor("probe");
  const accepting = (): Promise<number> => countAccepting(scene, oldToken);
  assert.equal(await accepting(), cluster.count);

  provider.rotate();
  // As providers do, keep the old key until its tokens have expired.
  await sleep(1_000 * LIFETIME_S + tokenClockToleranceMs);
  await progress();
  assert.equal(await accepting(), cluster.count);
  provider.withdrawOldKey();
  await scene.restart(await cluster.leader());
  await progress();
  await until(
    async () => (await accepting()) === 0,
    "a server still accepts the old key",
    2 * keysRefreshMs,
    () => sleep(LOOK_MS),
  );
  await lasting;
  await progress();

  const counts = services.map(({ name, failures }) => {
    const keyIds = provider.issued
      .filter(({ client }) => client === name)
      .map(({ keyId }) => keyId);
    assert.ok(keyIds.length > LIFETIMES, `${name} got only ${keyIds.length} tokens`);
    assert.deepEqual([...new Set(keyIds)], ["old", "new"], name);
    // The browser client does not retry an append that the killed leader may have received.
    assert.ok(failures.length <= (name === "browser" ? 1 : 0), `${name}: ${failures.join("\n")}`);
    return keyIds.length;
  });
  // So Kafka's clients have re-authenticated, and not just reconnected.
  assert.doesNotMatch(scene.logs(), /has not re-authenticated/);
  return { tokensMin: Math.min(...counts) };
}

async function restartWithoutProvider(scene: Scene): Promise<Figures> {
  const { provider, cluster, tls, spared, progress } = scene;
  const token = await provider.tokenFor("probe");
  const leader = await cluster.leader();
  const at = [...cluster.addresses.keys()].find((each) => ![leader, spared].includes(each)) ?? NaN;
  provider.stop();
  await scene.restart(at);
  await cluster.server(at).says(/jwt_keys\.refused/);
  await progress();
  assert.equal(await countAccepting(scene, token), cluster.count - 1);

  // Kafka's clients now need the only server without keys.
  await using operator = new ClusterClient(cluster.addresses.join(), { tls });
  await operator.ask("TransferLeadership", { to: `server-${at}` });
  for (const name of KAFKA_CLIENTS) {
    await cluster.server(at).says(new RegExp(`cannot check the client's token.*${name}`));
  }
  await provider.listen();
  await progress();
  assert.equal(await cluster.leader(), at);
  assert.equal(await countAccepting(scene, token), cluster.count);
  return {};
}

/** The number of servers that accept the token. */
async function countAccepting({ cluster, tls }: Scene, token: string): Promise<number> {
  const accepts = async (address: string): Promise<boolean> => {
    const options = { tls: { ca: tls.ca }, token, retry: { attemptsMax: 1 } };
    await using client = connect(`ipv4:${address}`, options);
    return await client.offsets().then(
      () => true,
      (error: unknown) => {
        assert.match(ProglogError.from(error).details["reason"] ?? String(error), /^token-/);
        return false;
      },
    );
  };
  return (await Promise.all(cluster.addresses.map(accepts))).filter(Boolean).length;
}

async function run(folder: string, { lifetimeS, play }: (typeof PARTS)[number]): Promise<Figures> {
  const commands = await Promise.all(SERVICES.map((name) => commandOf(name, folder)));
  const lifetimes = Object.fromEntries(SERVICES.map((name) => [name, lifetimeS]));
  using provider = await OidcProvider.start({ ...lifetimes, probe: HOUR_S });
  const { settingsFor, root: tls, remove } = await clusterCredentials(1, { isShared: true });
  using _files = { [Symbol.dispose]: remove };
  const settings = {
    ...settingsFor(0),
    aclModelFile: "",
    aclPolicyFile: writePolicy(folder),
    jwtIssuer: provider.issuer,
    jwtAudience: AUDIENCE,
  };
  const flags = Object.entries(settings)
    .filter(([, value]) => value !== "")
    .map(([setting, value]) => `--${keyOf(setting as keyof AgentConfig)}=${String(value)}`);
  await using cluster = await ClusterProcesses.start({ folder, flags, tls, hasKafka: true });
  await using operator = connect(cluster.addresses.join(), { tls });
  for (const name of SERVICES) await operator.createTopic(name);

  const spared = ((await cluster.leader()) + 1) % cluster.count;
  const caFile = settings.serverTlsCaFile ?? "";
  const services = SERVICES.map((name, at) => {
    const ours =
      name === "node" ? cluster.addresses.join() : `https://${cluster.addresses[spared]}`;
    const servers = KAFKA_CLIENTS.includes(name) ? cluster.kafkaAddresses : ours;
    const args = [name, servers, caFile, provider.tokenUrl, SECRET];
    return new Service(name, [...(commands[at] ?? assert.fail()), ...args], caFile);
  });
  const servers: AgentProcess[] = cluster.addresses.map((_, at) => cluster.server(at));
  const scene: Scene = {
    ...{ provider, cluster, services, tls, spared },
    progress: () => Promise.all(services.map((service) => service.progress())),
    async restart(at) {
      assert.notEqual(at, spared);
      await cluster.end(at, "SIGKILL");
      await cluster.leader();
      await cluster.run(at);
      servers.push(cluster.server(at));
      await cluster.untilVoters(cluster.count);
    },
    logs: () => servers.map(({ stderr }) => stderr).join(""),
  };
  let figures: Figures;
  try {
    await scene.progress();
    figures = await play(scene);
  } finally {
    await Promise.all(services.map((service) => service[Symbol.asyncDispose]()));
  }

  const logs = scene.logs();
  for (const { client, token } of provider.issued) {
    const parts = token.split(".").slice(1);
    assert.ok(!parts.some((part) => logs.includes(part)), `a token of ${client} is in a log`);
  }
  let repeated = 0;
  for (const service of services) {
    const stored: number[] = [];
    const records = operator.topic(service.name).records({ consistency: "linearizable" });
    for await (const record of records) stored.push(Number(record.text()));
    repeated += check(service, stored);
  }
  const acknowledged = services.reduce((sum, each) => sum + each.acknowledged.length, 0);
  const failedCalls = services.reduce((sum, each) => sum + each.failures.length, 0);
  return { ...figures, acknowledged, repeated, failedCalls };
}

/** Each service may use only its own topic. */
function writePolicy(folder: string): string {
  const lines = [
    ...SERVICES.flatMap((name) => [
      `jwt:${name}, ${name}, produce`,
      `jwt:${name}, ${name}, consume`,
    ]),
    ...["jwt:probe, *, consume", "root, *, consume", "root, *, administer"],
  ];
  const file = join(folder, "policy.csv");
  writeFileSync(file, lines.map((line) => `p, ${line}\n`).join(""));
  return file;
}

/** Compares what a service has seen with its topic. Returns the number of records that it appended or read twice. */
function check({ name, acknowledged, read, failures }: Service, stored: number[]): number {
  const distinct = (numbers: number[]): number[] => [...new Set(numbers)];
  const fatal = failures.filter((line) => FATAL.test(line));
  assert.deepEqual(fatal, [], name);
  const lost = acknowledged.filter((number) => !stored.includes(number));
  assert.deepEqual(lost, [], `the log lacks records of ${name}`);
  const appended = MAY_APPEND_TWICE.includes(name) ? distinct(stored) : stored;
  const ascending = distinct(stored).sort((a, b) => a - b);
  assert.deepEqual(appended, ascending, `${name} has repeated or reordered an append`);
  const seen = MAY_READ_TWICE.includes(name) ? distinct(read) : read;
  assert.deepEqual(seen, appended.slice(0, seen.length), `${name} has skipped or repeated a read`);
  return stored.length - appended.length + read.length - seen.length;
}
