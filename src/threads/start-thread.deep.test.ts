import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import tls from "node:tls";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import { credentials } from "../../test/support/credentials.ts";
import { cleanEnvironment, makeFolder } from "../../test/support/program.ts";
import { reply, startMockS3 } from "../storage/archive/testing/mock-s3.ts";

interface Launch {
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

/** The values of an expression in the main thread of a new process, and in a thread that it starts. */
async function evaluate(
  t: TestContext,
  expression: string,
  { flags = [], env = {} }: Launch,
  usesNetwork = true,
): Promise<unknown> {
  const cwd = makeFolder(t);
  writeFileSync(join(cwd, "ca.pem"), (await credentials()).authority.cert);
  writeFileSync(join(cwd, "monitor.cjs"), "globalThis.isMonitored = true;");
  writeFileSync(
    join(cwd, "trust.cjs"),
    `require("tls").setDefaultCACertificates([require("fs").readFileSync("ca.pem")]);`,
  );
  const script = `Promise.resolve(${expression})
    .then((value) => require("node:worker_threads").parentPort.postMessage(value));`;
  const contents = `require("./start-thread.ts")
    .startThread(${JSON.stringify(script)}, { usesNetwork: ${usesNetwork} })
    .on("message", async (thread) => console.log(JSON.stringify({ main: await (${expression}), thread })));`;
  const resolveDir = fileURLToPath(new URL(".", import.meta.url));
  const outfile = join(cwd, "main.cjs");
  await build({ stdin: { contents, resolveDir }, bundle: true, platform: "node", outfile });
  const options = { cwd, env: cleanEnvironment(env) };
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, outfile], options);
  return JSON.parse(stdout);
}

/** An option on the command line, and the same in `NODE_OPTIONS`. */
function launchesWith(option: string, env: Launch["env"] = {}): Launch[] {
  return [{ flags: [option], env }, { env: { ...env, NODE_OPTIONS: option } }];
}

/** The ways to trust `ca.pem` that this version of Node has on this platform. */
function trustingLaunches(): Launch[] {
  const store = { SSL_CERT_FILE: "ca.pem" };
  const launches: Launch[] = [
    { env: { NODE_EXTRA_CA_CERTS: "ca.pem" } },
    ...launchesWith("--use-openssl-ca", store),
  ];
  if (!("setDefaultCACertificates" in tls)) return launches;
  launches.push(...launchesWith("--require=./trust.cjs"));
  // On macOS and Windows, the system's CAs are not in a file.
  if (process.platform !== "linux") return launches;
  const byVariable = { env: { ...store, NODE_USE_SYSTEM_CA: "1" } };
  return [...launches, ...launchesWith("--use-system-ca", store), byVariable];
}

describe("a background thread", () => {
  test("does not rerun the application's preloads", async (t) => {
    for (const launch of launchesWith("--require=./monitor.cjs")) {
      for (const usesNetwork of [true, false]) {
        const values = await evaluate(t, `"isMonitored" in globalThis`, launch, usesNetwork);
        assert.deepEqual(values, { main: true, thread: false });
      }
    }
  });

  test("trusts the same CAs as the application", async (t) => {
    const s3 = await startMockS3(t, (await credentials()).server);
    s3.replyWith(reply(200));
    const connects = `new Promise((resolve) => require("node:https")
      .get("${s3.env["AWS_ENDPOINT_URL"]}", (response) => resolve(response.resume().statusCode === 200))
      .on("error", () => resolve(false)))`;
    assert.deepEqual(await evaluate(t, connects, {}), { main: false, thread: false });
    for (const launch of trustingLaunches()) {
      const values = await evaluate(t, connects, launch);
      assert.deepEqual(values, { main: true, thread: true }, JSON.stringify(launch));
    }
  });

  test("chooses among the addresses of a host as the application does", async (t) => {
    const flags = [
      "--dns-result-order=ipv4first",
      "--no-network-family-autoselection",
      "--network-family-autoselection-attempt-timeout=1234",
    ];
    const defaults = `[
      require("node:dns").getDefaultResultOrder(),
      require("node:net").getDefaultAutoSelectFamily(),
      require("node:net").getDefaultAutoSelectFamilyAttemptTimeout(),
    ]`;
    const expected = ["ipv4first", false, 1234];
    for (const launch of [{ flags }, { env: { NODE_OPTIONS: flags.join(" ") } }]) {
      assert.deepEqual(await evaluate(t, defaults, launch), { main: expected, thread: expected });
    }
  });

  test("keeps the application's minimum TLS version", async (t) => {
    const env = { NODE_OPTIONS: "--tls-min-v1.3" };
    const values = await evaluate(t, `require("node:tls").DEFAULT_MIN_VERSION`, { env });
    assert.deepEqual(values, { main: "TLSv1.3", thread: "TLSv1.3" });
  });
});
