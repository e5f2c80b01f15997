/** The tests of compose.yaml. They are part of image.system.ts, so that the image is built once. */
import assert from "node:assert/strict";
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { userLine } from "../../../src/server/auth/index.ts";
import { root } from "../../support/root.ts";
import { succeeds } from "../../support/server.ts";
import { until } from "../../support/until.ts";
import { ComposeProject, SERVICES } from "../support/compose.ts";
import { IMAGE } from "../support/containers.ts";
import type { Containers } from "../support/containers.ts";

type Kcat = (...args: readonly string[]) => ChildProcessWithoutNullStreams;

/** kcat on the host, and in a container of the project's network. `flags` are for both. */
function kcatsOf(containers: Containers, project: ComposeProject, ...flags: string[]) {
  // The image has no kcat, so the container gets that of the host, with its libraries.
  const program = containers.must("sh", "-c", "command -v kcat").trim();
  const libraries = containers.must("ldd", program).match(/\/\S+/g) ?? [];
  const paths = [program, project.folder, ...libraries];
  const run = [
    "run",
    "--rm",
    "--interactive",
    "--network",
    project.network,
    "--entrypoint",
    program,
  ];
  run.push(...paths.flatMap((path) => ["--volume", `${path}:${path}:ro`]), IMAGE);
  const outside = project.published("127.0.0.1:9102");
  const host: Kcat = (...args) => containers.begin(program, "-b", outside, ...flags, ...args);
  const container: Kcat = (...args) =>
    containers.begin("podman", ...run, "-b", "log-2:9092", ...flags, ...args);
  return { host, container };
}

/** Resolves with the errors of kcat; empty if it has succeeded. */
async function produce(kcat: Kcat, topic: string, partition: number, value: string) {
  const producer = kcat("-P", "-t", topic, "-p", String(partition));
  producer.stdin.end(`${value}\n`);
  const [errors] = await Promise.all([text(producer.stderr), once(producer, "exit")]);
  return producer.exitCode === 0 ? "" : `exit ${producer.exitCode}: ${errors}`;
}

/** A member of the group `readers`. */
function member(kcat: Kcat) {
  const settings = ["-X", "heartbeat.interval.ms=100", "-X", "auto.offset.reset=earliest"];
  const consumer = kcat("-u", ...settings, "-G", "readers", "orders");
  let values = "";
  let events = "";
  consumer.stdout.on("data", (chunk: Buffer) => (values += chunk.toString()));
  consumer.stderr.on("data", (chunk: Buffer) => (events += chunk.toString()));
  return {
    events: () => events,
    values: () => values.split("\n").filter(Boolean),
    /** Those of its latest rebalance, like `orders [0], orders [1]`. */
    partitions: () => [...events.matchAll(/assigned: (.*)\n/g)].at(-1)?.[1] ?? "",
    async [Symbol.asyncDispose](): Promise<void> {
      if (consumer.kill()) await once(consumer, "exit");
    },
  };
}

export async function shareTopicAndGroup(t: TestContext, containers: Containers): Promise<void> {
  const project = await ComposeProject.create(t, containers, "plain");
  project.up("log-0");
  const logs = (): string => containers.logs(project.containerOf("log-0"));
  await until(() => logs().includes("not yet ready"), logs);
  assert.ok(!project.isHealthy("log-0"), "a server without a cluster is not healthy");
  project.up();
  await project.untilHealthy();
  const address = project.published("127.0.0.1:8400");
  await succeeds(["topic", "create", "orders", "--partitions", "2", "--address", address]);

  const { host, container } = kcatsOf(containers, project);
  await using outside = member(host);
  await using inside = member(container);
  const events = (): string => outside.events() + inside.events();
  const shares = (): string => [outside.partitions(), inside.partitions()].sort().join(" | ");
  await until(() => shares() === "orders [0] | orders [1]", events);

  // Each writes to the partition of the other.
  const partitionOf = ({ partitions }: typeof inside): number => Number(partitions().at(-2));
  assert.equal(await produce(host, "orders", partitionOf(inside), "from the host"), "");
  assert.equal(await produce(container, "orders", partitionOf(outside), "from a container"), "");
  await until(() => outside.values().length + inside.values().length === 2, events);
  assert.deepEqual([outside.values(), inside.values()], [["from a container"], ["from the host"]]);
}

/** With the built-in model, the line of the policy would be for a topic with the name `ord*`. */
const MODEL = `[request_definition]
r = sub, obj, act
[policy_definition]
p = sub, obj, act
[policy_effect]
e = some(where (p.eft == allow))
[matchers]
m = r.sub == p.sub && keyMatch(r.obj, p.obj) && r.act == p.act
`;

export async function secureAsAnotherUser(t: TestContext, containers: Containers): Promise<void> {
  const project = await ComposeProject.create(t, containers, "secure", {
    COMPOSE_FILE: `compose.yaml:${join(root, "deploy", "compose-tls.yaml")}`,
    SERVER_FILES: "./secrets",
    SERVER_USER: "1234:1234",
    PROGLOG_KAFKA_USERS_FILE: "/etc/proglog/users",
    PROGLOG_ACL_POLICY_FILE: "/etc/proglog/policy.csv",
    PROGLOG_ACL_MODEL_FILE: "/etc/proglog/model.conf",
  });
  const secrets = join(project.folder, "secrets");
  await succeeds(["certs", "init", "--dir", secrets]);
  for (const name of SERVICES) {
    const peer = ["--kind", "peer", "--name", name, "--host", `${name},localhost,127.0.0.1`];
    await succeeds(["certs", "issue", "--dir", secrets, ...peer]);
  }
  writeFileSync(join(secrets, "users"), await userLine("shop", "secret"));
  writeFileSync(join(secrets, "policy.csv"), "p, shop, ord*, produce\n");
  writeFileSync(join(secrets, "model.conf"), MODEL);
  const ca = join(project.folder, "ca.pem");
  copyFileSync(join(secrets, "ca.pem"), ca);
  containers.must("chown", "--recursive", "1234:1234", secrets);
  project.up();
  await project.untilHealthy();

  const settings = ["security.protocol=SASL_SSL", `ssl.ca.location=${ca}`];
  settings.push("sasl.mechanism=SCRAM-SHA-256", "sasl.username=shop", "sasl.password=secret");
  const kcats = kcatsOf(containers, project, ...settings.flatMap((each) => ["-X", each]));
  for (const kcat of Object.values(kcats)) {
    assert.equal(await produce(kcat, "orders", 0, "allowed"), "");
    assert.match(await produce(kcat, "payments", 0, "denied"), /Topic authorization failed/);
  }
}
