/**
 * The shipped image: its contents, its error messages, compose.yaml, and a cluster of three containers that are
 * killed, moved to other addresses and emptied.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { chownSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { root } from "../../support/root.ts";
import { needsCompose } from "../support/compose.ts";
import { Containers, IMAGE, needsContainers, USER } from "../support/containers.ts";
import type { Ended, RunOptions } from "../support/containers.ts";
import { secureAsAnotherUser, shareTopicAndGroup } from "./image-compose.ts";

const DATA = "/var/lib/proglog";
const NETWORK = "proglog-test";
const NAMES = ["log-0", "log-1", "log-2"];
/** Shorter than the grace period of compose and of the chart. */
const STOP_SECONDS = 40;
/** Name resolution of restarted containers is slow. */
const PATIENCE_MS = 180_000;

const INSTALLED_PACKAGE = /(?:^|\/)node_modules\/(?:@[^/]+\/)?[^/@.][^/]*$/;

/** Appends one record with kafkajs. Arguments: the folder of kafkajs, a bootstrap server, the value. */
const KAFKA_PRODUCER = `const [folder, broker, value] = process.argv.slice(1);
  const { Kafka } = require(folder);
  const kafka = new Kafka({ brokers: [broker], connectionTimeout: 30000, retry: { retries: 10 } });
  const producer = kafka.producer({ idempotent: true });
  producer.connect()
    .then(() => producer.send({ topic: "default", messages: [{ value }] }))
    .then(() => producer.disconnect());`;

describe("the image", needsContainers, () => {
  let containers: Containers;
  const gossipKey = randomBytes(32).toString("base64");

  before(async () => {
    containers = new Containers();
    await containers.build();
  });
  after(() => containers.close());

  /** The settings of a single server. */
  const alone: RunOptions = { env: { PROGLOG_LOG_FORMAT: "text" } };

  test("runs as an unprivileged user, without a shell, and has the expected labels", () => {
    const config = JSON.parse(containers.inspect(IMAGE, "{{json .Config}}")) as {
      User: string;
      Entrypoint: string[];
      StopSignal: string;
      Labels: Record<string, string>;
    };
    assert.equal(config.User, `${USER}:${USER}`);
    assert.deepEqual(config.Entrypoint.slice(0, 1), ["/nodejs/bin/node"]);
    assert.equal(config.StopSignal, "SIGTERM");
    assert.equal(config.Labels["org.opencontainers.image.licenses"], "Apache-2.0");
    const { code, stdout } = containers.run({}, "--version");
    assert.equal(code, 0);
    assert.equal(stdout.trim(), config.Labels["org.opencontainers.image.version"]);
  });

  test("contains no shell, no tests and no build tools", () => {
    const shell = containers.run({ more: ["--entrypoint", "/bin/sh"] }, "-c", "true");
    assert.equal(shell.code, 127);
    const list = `const fs = require("fs"); process.stdout.write(JSON.stringify(
      fs.readdirSync("/app", { recursive: true })))`;
    const { stdout } = containers.run({ more: ["--entrypoint", "/nodejs/bin/node"] }, "-e", list);
    const files = JSON.parse(stdout) as string[];
    assert.ok(files.includes("dist/cli/main.js"));
    const unwanted = /^dist\/.*\.test\.|^src\/|^\.git/;
    assert.deepEqual(
      files.filter((file) => unwanted.test(file)),
      [],
    );
    const lock = readFileSync(join(root, "deploy", "aws", "package-lock.json"), "utf8");
    const { packages } = JSON.parse(lock) as { readonly packages: object };
    assert.deepEqual(
      files.filter((file) => INSTALLED_PACKAGE.test(file)).toSorted(),
      Object.keys(packages).filter(Boolean).toSorted(),
    );
  });

  test("the server can load Amazon's credential provider", () => {
    const load = `const from = require("module").createRequire("/app/dist/bundle/storage-archive.js");
      process.stdout.write(typeof from("@aws-sdk/credential-provider-node").defaultProvider)`;
    const { stdout } = containers.run({ more: ["--entrypoint", "/nodejs/bin/node"] }, "-e", load);
    assert.equal(stdout, "function");
  });

  test("Node runs with jemalloc, which accepts its settings", () => {
    const maps = `process.stdout.write(require("fs").readFileSync("/proc/self/maps"))`;
    const { stdout, stderr } = containers.run(
      { more: ["--entrypoint", "/nodejs/bin/node"] },
      "-e",
      maps,
    );
    assert.match(stdout, /libjemalloc/);
    assert.doesNotMatch(stderr, /jemalloc/);
  });

  test("the bill of materials lists exactly the packages in the bundle", () => {
    const read = `process.stdout.write(require("fs").readFileSync("/app/dist/bundle/sbom.cdx.json"))`;
    const { stdout } = containers.run({ more: ["--entrypoint", "/nodejs/bin/node"] }, "-e", read);
    assert.deepEqual(
      JSON.parse(stdout),
      JSON.parse(containers.must("npm", "run", "--silent", "sbom")),
    );
  });

  test("a single server keeps its records, and exits with 0 after a signal", async () => {
    const volumes = [`alone:${DATA}`];
    containers.start({ env: { ...alone.env, PROGLOG_CONSOLE: "true" }, name: "alone", volumes });
    await until(() => containers.logs("alone").includes("ready:"), "it is not ready");
    const visit =
      'fetch("http://127.0.0.1:8400/console/").then((it) => it.text()).then(console.log)';
    const page = containers.must("podman", "exec", "alone", "/nodejs/bin/node", "--eval", visit);
    assert.match(page, /\/console\/assets\//);
    const produced = exec("alone", "produce", "--value", "kept");
    assert.equal(produced.code, 0, produced.stderr);
    containers.must("podman", "stop", "--time", String(STOP_SECONDS), "alone");
    assert.equal(containers.inspect("alone", "{{.State.ExitCode}}"), "0");
    containers.must("podman", "start", "alone");
    await until(() => exec("alone", "consume").stdout === "kept\n", "the record is not there");
    containers.must("podman", "kill", "--signal", "KILL", "alone");
    containers.must("podman", "start", "alone");
    await until(() => exec("alone", "consume").stdout === "kept\n", "the record is not there");
    containers.must("podman", "rm", "--force", "--volumes", "alone");
  });

  const refusals: readonly (readonly [what: string, code: number, said: RegExp, RunOptions])[] = [
    ["a read-only volume", 78, /read-only/, { volumes: ["{own}:/var/lib/proglog:ro"] }],
    [
      "a volume with another owner",
      78,
      /permission denied/,
      { volumes: ["{root}:/var/lib/proglog"] },
    ],
    [
      "a missing certificate",
      78,
      /\/etc\/proglog\/tls\/tls\.crt/,
      {
        volumes: ["{own}:/var/lib/proglog"],
        env: {
          PROGLOG_SERVER_TLS_CERT_FILE: "/etc/proglog/tls/tls.crt",
          // This file exists. Both are read at once, and the first error is reported.
          PROGLOG_SERVER_TLS_KEY_FILE: "/var/lib/proglog/theirs",
        },
      },
    ],
    [
      "a public address without TLS",
      78,
      /--insecure/,
      { volumes: ["{own}:/var/lib/proglog"], env: { PROGLOG_BIND_ADDR: "0.0.0.0:8401" } },
    ],
  ];
  for (const [what, wanted, said, options] of refusals) {
    test(`${what}: one line of error, and a specific exit code`, () => {
      const folder = join(containers.folder, "volumes", what.replaceAll(" ", "-"));
      mkdirSync(folder, { recursive: true, mode: 0o700 });
      writeFileSync(join(folder, "theirs"), "left alone");
      if (options.volumes?.[0]?.startsWith("{own}") === true) chownSync(folder, USER, USER);
      const volumes = options.volumes?.map((volume) => volume.replace(/^\{\w+\}/, folder)) ?? [];
      const { code, stdout, stderr } = containers.run({ ...options, volumes });
      const lines = stderr
        .trimEnd()
        .split("\n")
        .filter((line) => line.startsWith("proglog:"));
      assert.equal(code, wanted, stderr);
      assert.equal(stdout, "");
      assert.equal(lines.length, 1, stderr);
      assert.match(lines[0] ?? "", said);
      assert.deepEqual(readdirSync(folder), ["theirs"]);
    });
  }

  test("a new volume can be written by its group, so that Compose can choose the user", () => {
    const image = containers.must("podman", "image", "mount", IMAGE).trim();
    const { uid, gid, mode } = statSync(join(image, DATA));
    const parent = statSync(join(image, DATA, ".."));
    containers.must("podman", "image", "unmount", IMAGE);
    assert.deepEqual([uid, gid, mode & 0o777], [USER, USER, 0o770]);
    assert.deepEqual([parent.uid, parent.mode & 0o777], [0, 0o755]);
  });

  describe("in Compose", needsCompose, () => {
    test("kcat on the host and kcat in another container share a topic and a group", (t) =>
      shareTopicAndGroup(t, containers));

    test("TLS, passwords and a Casbin model hold for both, and the servers run as another user", (t) =>
      secureAsAnotherUser(t, containers));
  });

  test("three containers keep one log through kills, new addresses, an outage of all, and an empty disk", () => {
    containers.must("podman", "network", "create", NETWORK);
    for (const name of NAMES) start(name);
    untilWhole(3);
    produce("one");

    // One container is killed and returns with another address, because its old one is taken.
    const before = addressOf("log-1");
    containers.must("podman", "kill", "--signal", "KILL", "log-1");
    containers.must("podman", "rm", "log-1");
    containers.start({ ...alone, name: "other", network: NETWORK });
    produce("two");
    start("log-1");
    assert.notEqual(addressOf("log-1"), before);
    untilWhole(3);
    containers.must("podman", "rm", "--force", "--volumes", "other");

    // All containers are stopped, and return with other addresses.
    const stopped = containers.command("podman", "stop", "--time", String(STOP_SECONDS), ...NAMES);
    assert.equal(stopped.code, 0, stopped.stderr);
    for (const name of NAMES) {
      assert.equal(containers.inspect(name, "{{.State.ExitCode}}"), "0", containers.logs(name));
      containers.must("podman", "rm", name);
    }
    for (const name of NAMES.toReversed()) start(name);
    untilWhole(3);
    produce("three");

    // One container loses its disk. A new replica with its name joins the others.
    containers.must("podman", "rm", "--force", "--time", "0", "log-0");
    containers.must("podman", "volume", "rm", "log-0");
    produce("four");
    start("log-0");
    untilWhole(3);
    // At least one of them is not the leader, and has to name it.
    produceWithKafka("log-1", "five");
    produceWithKafka("log-2", "six");
    for (const name of NAMES) {
      const values = exec(name, "consume", "--address", `dns:${name}:8400`).stdout.split("\n");
      const ours = values.filter((value) => value !== "" && !value.startsWith("smoke "));
      assert.deepEqual(ours, ["one", "two", "three", "four", "five", "six"], name);
    }
  });

  function start(name: string): void {
    const others = NAMES.filter((other) => other !== name).map((other) => `${other}:8401`);
    containers.start({
      ...{ name, network: NETWORK, volumes: [`${name}:${DATA}`] },
      env: {
        ...{ PROGLOG_NODE_NAME: name, PROGLOG_BIND_ADDR: "0.0.0.0:8401", PROGLOG_INSECURE: "true" },
        ...{ PROGLOG_ADVERTISE_RPC_ADDR: `${name}:8400`, PROGLOG_GOSSIP_KEY: gossipKey },
        ...{ PROGLOG_START_JOIN_ADDRS: others.join(","), PROGLOG_BOOTSTRAP_EXPECT: "3" },
        PROGLOG_KAFKA_PORT: "9092",
        PROGLOG_ADVERTISE_KAFKA_ADDR: `${name}:9092`,
      },
    });
  }

  function addressOf(name: string): string {
    return containers.inspect(name, "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}");
  }

  /** Runs the command line in a running container. */
  function exec(name: string, ...args: readonly string[]): Ended {
    const program = ["/nodejs/bin/node", "/app/dist/cli/main.js"];
    return containers.command("podman", "exec", name, ...program, ...args);
  }

  function produce(value: string): void {
    const { code, stderr } = client("produce", "--value", value, "--timeout", "30");
    assert.equal(code, 0, stderr);
  }

  /** kafkajs has no dependencies, so the Node of the image can run it from a volume. */
  function produceWithKafka(name: string, value: string): void {
    const volumes = [`${join(root, "node_modules", "kafkajs")}:/kafkajs:ro`];
    const options = { network: NETWORK, volumes, more: ["--entrypoint", "/nodejs/bin/node"] };
    const args = ["-e", KAFKA_PRODUCER, "/kafkajs", `${name}:9092`, value];
    const { code, stdout, stderr } = containers.run(options, ...args);
    assert.equal(code, 0, stdout + stderr);
  }

  /** Runs a client in its own container. */
  function client(...[command = "", ...args]: readonly string[]): Ended {
    const address = NAMES.map((name) => `${name}:8400`).join(",");
    return containers.run({ network: NETWORK }, command, "--address", address, ...args);
  }

  function untilWhole(servers: number): void {
    const deadline = Date.now() + PATIENCE_MS;
    for (;;) {
      const asked = ["--servers", String(servers), "--records", "1", "--timeout", "10"];
      const { code, stderr } = client("smoke", ...asked);
      if (code === 0) return;
      const logs = (): string =>
        NAMES.map((name) => `${name}: ${containers.logs(name)}`).join("\n");
      assert.ok(Date.now() < deadline, `${stderr}\n${logs()}`);
    }
  }
});

async function until(holds: () => boolean, why: string): Promise<void> {
  const deadline = Date.now() + PATIENCE_MS;
  while (!holds()) {
    assert.ok(Date.now() < deadline, why);
    await sleep(100);
  }
}
