/** `agent` and `dev`: their messages, exit codes and shutdown. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { connect as connectSocket, createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pretendTaken } from "../../test/runner/port-guard.ts";
import { KafkaClient } from "../../test/support/kafka-client.ts";
import { makeFolder } from "../../test/support/program.ts";
import {
  beginCli,
  CLI,
  endRuns,
  FREE_PORTS,
  rootEnvironmentOf,
  runCli,
  startCli,
  startServer,
} from "../../test/support/server.ts";
import type { CliRun } from "../../test/support/server.ts";
import { freePort } from "../../test/system/support/ports.ts";
import { METADATA } from "../protocols/kafka/messages/index.ts";

const READY = /^proglog (\S+) ready: http (\S+), grpc (\S+), gossip \S+, data (.+), pid (\d+)$/m;

async function serverOf(run: CliRun): Promise<{ http: string; grpc: string; dataDir: string }> {
  const [, , http = "", grpc = "", dataDir = ""] = await run.says(READY);
  return { http, grpc, dataDir };
}

const agentIn = (folder: string): string[] => ["agent", "--data-dir", join(folder, "data")];

describe("agent", () => {
  after(endRuns);

  test("prints that it is ready and a command to try, and exits with 0 on SIGTERM", async (t) => {
    const run = beginCli(agentIn(makeFolder(t)), FREE_PORTS);
    const { http, dataDir } = await serverOf(run);
    assert.equal(existsSync(join(dataDir, "meta.json")), true);
    const [, command = ""] = await run.says(/^proglog: try: curl -X POST (.*)$/m);
    const [, address, body] = /^(\S+) -d '(.*)'$/.exec(command) ?? [];
    assert.equal(address, `${http}/v1/records`);
    await fetch(`http://${address}`, { method: "POST", body: body ?? "" });
    const [, read = ""] = await run.says(/^proglog: then: curl (\S+)$/m);
    assert.match(await (await fetch(`http://${read}`)).text(), /"value":"hello"/);
    await run.says(/for Kafka clients, start with --kafka-port/);
    run.signal("SIGTERM");
    const { code, stdout, stderr } = await run.ended;
    assert.deepEqual({ code, stdout }, { code: 0, stdout: "" });
    assert.match(stderr, /no ACL/);
    assert.doesNotMatch(stderr, /relaxed/);
    await assert.rejects(fetch(`http://${http}`));
  });

  test("a server that waits for others is not ready before they have created a cluster", async (t) => {
    const [own, other] = [await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
    const agent = (name: string, bindAddr = "", startJoinAddrs = ""): CliRun => {
      const gossip = ["--bind-addr", bindAddr, "--start-join-addrs", startJoinAddrs];
      const cluster = ["--node-name", name, "--bootstrap-expect", "2"];
      return beginCli([...agentIn(makeFolder(t)), ...cluster, ...gossip], FREE_PORTS);
    };
    const first = agent("a", own, other);
    await first.says(/^proglog \S+ not yet ready: http /m);
    await first.says(/^proglog: not yet ready: the server has not joined a cluster yet$/m);
    const second = agent("b", other, own);
    for (const run of [first, second]) {
      await serverOf(run);
      await run.says(/^proglog: try: curl/m);
    }
    first.signal("SIGTERM");
    second.signal("SIGTERM");
    const { code, stderr } = await first.ended;
    assert.equal(code, 0);
    assert.ok(stderr.indexOf(" ready: http") < stderr.indexOf("try: "));
    assert.equal((await second.ended).code, 0);
  });

  test("with certificates, no command is suggested, because it would be rejected", async (t) => {
    const folder = makeFolder(t);
    const certs = ["--dir", folder, "--name", "localhost"];
    assert.equal((await runCli(["certs", "init", ...certs])).code, 0);
    assert.equal((await runCli(["certs", "issue", "--kind", "server", ...certs])).code, 0);
    const files = { cert: "localhost.pem", key: "localhost-key.pem", ca: "ca.pem" };
    const tls = Object.entries(files).flatMap(([kind, file]) => [
      `--server-tls-${kind}-file`,
      join(folder, file),
    ]);
    const run = beginCli([...agentIn(folder), ...tls], FREE_PORTS);
    await serverOf(run);
    run.signal("SIGTERM");
    const { code, stderr } = await run.ended;
    assert.equal(code, 0);
    assert.doesNotMatch(stderr, /curl/);
  });

  test("with an access list and no certificates, Kafka clients with a password are not said to be denied", async (t) => {
    const folder = makeFolder(t);
    const policy = join(folder, "policy.csv");
    const users = join(folder, "users");
    writeFileSync(policy, "p, reports, *, consume\n");
    writeFileSync(users, "");
    const flags = [
      "--acl-policy-file",
      policy,
      "--kafka-users-file",
      users,
      "--kafka-port",
      "auto",
    ];
    const run = beginCli([...agentIn(folder), ...flags], FREE_PORTS);
    await serverOf(run);
    run.signal("SIGTERM");
    const { stderr } = await run.ended;
    assert.match(
      stderr,
      /Kafka clients authenticate with the password .*without TLS, gRPC and HTTP clients cannot log in/s,
    );
    assert.doesNotMatch(stderr, /all calls are denied|with a certificate/);
  });

  test("a signal during the start also exits with 0, and leaves no log", async (t) => {
    const args = agentIn(makeFolder(t));
    const run = beginCli(args, FREE_PORTS);
    run.signal("SIGTERM");
    assert.deepEqual(await run.ended, { code: 0, stdout: "", stderr: "" });
    assert.equal((await runCli(["log", "verify", args[2] ?? ""])).code, 78);
  });

  test("--json prints only JSON lines", async (t) => {
    const run = beginCli([...agentIn(makeFolder(t)), "--json", "--fsync", "relaxed"], FREE_PORTS);
    await run.says(/"event":"ready"/);
    run.signal("SIGINT");
    const { code, stderr } = await run.ended;
    assert.equal(code, 0);
    const events = stderr.trimEnd().split("\n");
    const ready = events.map((line) => JSON.parse(line) as Record<string, unknown>);
    assert.match(String(ready.at(-1)?.["rpc_address"]), /^127\.0\.0\.1:\d+$/);
    assert.equal(ready.at(-1)?.["pid"], process.pid);
  });

  test("relaxed fsync prints a warning", async (t) => {
    const folder = makeFolder(t);
    const run = beginCli([...agentIn(folder), "--fsync", "relaxed"], FREE_PORTS);
    await serverOf(run);
    await run.says(/fsync is relaxed/);
    run.signal("SIGTERM");
    assert.equal((await run.ended).code, 0);
  });

  test("a directory or a port in use exits with 69, and the message names the process or the setting", async (t) => {
    const { dataDir, rpcAddress } = await startServer(t);
    const locked = await runCli(["agent", "--data-dir", dataDir], { env: FREE_PORTS });
    assert.equal(locked.code, 69);
    assert.match(locked.stderr, new RegExp(`${dataDir} is in use by process ${process.pid}`));

    const port = rpcAddress.split(":")[1] ?? "";
    for (const flag of ["--rpc-port", "--http-port", "--health-port"]) {
      const args = [...agentIn(makeFolder(t)), flag, port];
      const taken = await runCli(args, { env: FREE_PORTS });
      assert.equal(taken.code, 69);
      assert.match(
        taken.stderr,
        new RegExp(`${rpcAddress} is already in use: choose another with ${flag}`),
      );
      assert.doesNotMatch(taken.stderr, / ready:/);
    }
  });

  test("a directory of an unknown format, or a file instead of one, exits with 78", async (t) => {
    const folder = makeFolder(t);
    const run = beginCli(agentIn(folder), FREE_PORTS);
    const { dataDir } = await serverOf(run);
    run.signal("SIGTERM");
    await run.ended;
    const meta = join(dataDir, "meta.json");
    const content = await readFile(meta, "utf8");
    await writeFile(meta, content.replace('"formatVersion": 1', '"formatVersion": 1000'));
    const foreign = await runCli(agentIn(folder), { env: FREE_PORTS });
    assert.equal(foreign.code, 78);
    assert.match(foreign.stderr, /meta\.json.*1000/);
    const noDirectory = await runCli(["agent", "--data-dir", meta], { env: FREE_PORTS });
    assert.equal(noDirectory.code, 78);
  });

  test("a second signal ends a server immediately while it waits for a slow client", async (t) => {
    // In a process of its own, so that the immediate end is real.
    const { http = "", ended, end, stderr } = await startCli(t, agentIn(makeFolder(t)));
    const socket = connectSocket(Number(http.split(":")[1]), "127.0.0.1");
    socket.on("error", () => undefined);
    socket.write("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{");
    await once(socket, "connect");
    // When a later request on another connection gets its response, this one has arrived.
    await fetch(`http://${http}/healthz`);
    // Two signals within 300 ms count as one, because npm forwards Ctrl-C.
    const codes = [end("SIGINT"), end("SIGINT")];
    while (!stderr().includes("shutting down")) await sleep(10);
    const again = setInterval(() => codes.push(end("SIGINT")), 50);
    await ended;
    clearInterval(again);
    socket.destroy();
    assert.equal(await codes[0], 1);
  });
});

describe("dev", () => {
  after(endRuns);

  test("--replicas 3 --secure starts one cluster that a client finds by one address", async () => {
    const run = beginCli(["dev", "--temporary", "--replicas", "3", "--secure"], {
      ...FREE_PORTS,
      PROGLOG_KAFKA_PORT: "auto",
    });
    const [, addresses = ""] = await run.says(/ready: 3 servers, .*grpc (.*), gossip/);
    assert.equal(addresses.split(" ").length, 3);
    const [, kafka = ""] = await run.says(/Kafka clients connect to (.*)/);
    assert.equal(kafka.split(",").length, 3);
    const env = await rootEnvironmentOf(run);
    const listed = await runCli(["servers", "--json", "--address", addresses.split(" ")[2] ?? ""], {
      env,
    });
    assert.equal(listed.code, 0, listed.stderr);
    assert.equal(env["PROGLOG_ADDRESS"], addresses.split(" ")[0]);
    for (const name of ["dev-1", "dev-2", "dev-3"]) assert.ok(listed.stdout.includes(name));
    run.signal("SIGTERM");
    const { code, stderr } = await run.ended;
    assert.equal(code, 0);
    assert.doesNotMatch(stderr, /ends-soon/);
  });

  test("warns if a change of --replicas leaves earlier data unused", async (t) => {
    const dataDir = makeFolder(t);
    const messagesWith = async (replicas: string): Promise<string> => {
      const run = beginCli(["dev", "--replicas", replicas, "--data-dir", dataDir], FREE_PORTS);
      await run.says(/ready: /);
      run.signal("SIGTERM");
      return (await run.ended).stderr;
    };
    assert.doesNotMatch(await messagesWith("1"), /does not use/);
    assert.match(await messagesWith("3"), /data of a single server.*remove --replicas/);
    assert.match(await messagesWith("1"), /data of a cluster.*set --replicas 3/);
  });

  test("--replicas 3 has no Kafka port if another program uses the first one", async (t) => {
    pretendTaken(t, 9092);
    const run = beginCli(["dev", "--temporary", "--replicas", "3"], {
      ...FREE_PORTS,
      PROGLOG_KAFKA_PORT: "",
    });
    await run.says(/ready: 3 servers/);
    run.signal("SIGTERM");
    const { stderr } = await run.ended;
    assert.match(stderr, /kafka\.port-taken/);
    assert.doesNotMatch(stderr, /Kafka clients connect to/);
  });

  test("--replicas 3 opens every configured port for each server", async () => {
    const health = await freePort();
    const tools = await freePort();
    const external = await freePort();
    const kafka = await freePort();
    const run = beginCli(["dev", "--temporary", "--replicas", "3"], {
      ...FREE_PORTS,
      PROGLOG_HEALTH_PORT: String(health),
      PROGLOG_SERF_RPC_ADDR: `127.0.0.1:${tools}`,
      PROGLOG_KAFKA_PORT: "auto",
      PROGLOG_ADVERTISE_KAFKA_ADDR: "localhost:19092",
      PROGLOG_EXTERNAL_PORT: String(external),
      PROGLOG_ADVERTISE_EXTERNAL_ADDR: "localhost:18400",
      PROGLOG_KAFKA_EXTERNAL_PORT: String(kafka),
      PROGLOG_ADVERTISE_KAFKA_EXTERNAL_ADDR: "localhost:19094",
    });
    await run.says(/ready: 3 servers/);
    using outside = await KafkaClient.open(`127.0.0.1:${kafka}`);
    const { brokers } = await outside.ask(METADATA, 12, { topics: [] });
    assert.deepEqual(new Set(brokers.map(({ port }) => port)), new Set([19094, 19104, 19114]));
    assert.match((await run.says(/Kafka clients connect to .*/))[0], /:19092.*:19102.*:19112/);
    for (const port of [health, health + 10, health + 20]) {
      assert.equal((await fetch(`http://127.0.0.1:${port}/readyz`)).status, 200);
    }
    run.signal("SIGTERM");
    assert.equal((await run.ended).code, 0);
  });

  test("prints the advertised address for Kafka clients", async () => {
    const flags = ["--kafka-port", "auto", "--advertise-kafka-addr", "localhost:19092"];
    const run = beginCli(["dev", "--temporary", ...flags], FREE_PORTS);
    for (const line of [/Kafka clients connect to (\S+)/, /kcat -b (\S+)/]) {
      assert.equal((await run.says(line))[1], "localhost:19092");
    }
    run.signal("SIGTERM");
    await run.ended;
  });

  test("--temporary deletes its directory at the end, and ignores a configured one", async (t) => {
    const configured = makeFolder(t);
    const run = beginCli(["dev", "--temporary"], { ...FREE_PORTS, PROGLOG_DATA_DIR: configured });
    const { http, dataDir } = await serverOf(run);
    assert.ok(dataDir.startsWith(join(tmpdir(), "proglog-dev-")) && existsSync(dataDir));
    assert.equal((await fetch(`http://${http}/readyz`)).status, 200);
    run.signal("SIGINT");
    assert.equal((await run.ended).code, 0);
    assert.deepEqual([existsSync(dataDir), existsSync(configured)], [false, true]);
  });

  test("keeps the directory in --data-dir, and leaves no temporary one after a failed start", async (t) => {
    const dataDir = join(makeFolder(t), "kept");
    const run = beginCli(["dev", "--data-dir", dataDir], FREE_PORTS);
    await serverOf(run);
    run.signal("SIGINT");
    await run.ended;
    assert.equal(existsSync(join(dataDir, "meta.json")), true);
    const port = createServer().listen(0, "127.0.0.1");
    await once(port, "listening");
    const taken = String((port.address() as AddressInfo).port);
    const failed = await runCli(["dev", "--temporary", "--rpc-port", taken], { env: FREE_PORTS });
    assert.equal(failed.code, 69);
    const [, thrownAway = ""] = /the data in (\/.*proglog-dev-\w+) will/.exec(failed.stderr) ?? [];
    assert.notEqual(thrownAway, "");
    assert.equal(existsSync(thrownAway), false);
    await new Promise((resolve) => port.close(resolve));
  });
});

describe("a process of its own", () => {
  test("has all acknowledged records after kill -9, and exits with 0 on SIGTERM", async (t) => {
    const folder = makeFolder(t);
    const first = await startCli(t, agentIn(folder));
    const body = '{"record":{"value":"a2VwdA=="}}';
    await (await fetch(`http://${first.http ?? ""}`, { method: "POST", body })).json();
    await first.end("SIGKILL");
    const second = await startCli(t, agentIn(folder));
    const read = await fetch(`http://${second.http ?? ""}/?offset=0`);
    assert.deepEqual(await read.json(), { record: { value: "a2VwdA==", offset: 0 } });
    assert.equal(await second.end("SIGTERM"), 0, second.stderr());
  });

  test("consume exits with 0 and no message when its pipe is closed", async (t) => {
    const { rpcAddress, commitLog } = await startServer(t);
    const value = Buffer.alloc(1000, "x");
    await Promise.all(Array.from({ length: 2000 }, () => commitLog.append({ value }, {})));
    const args = [...CLI, "consume", "--address", rpcAddress];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "pipe"] });
    let stderr = "";
    child.stderr.on("data", (text: Buffer) => (stderr += text.toString()));
    child.stdout.once("data", () => child.stdout.destroy());
    const [code] = (await once(child, "close")) as [number | null];
    assert.deepEqual({ code, stderr }, { code: 0, stderr: "" });
  });
});
