import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { issueCertificate } from "../../src/server/auth/index.ts";
import { RawProducer, TOPIC } from "../kafka/raw-producer.ts";
import { DENY_MODEL, startGuarded } from "../support/guarded-cluster.ts";
import { makeFolder } from "../support/program.ts";
import { runCli } from "../support/server.ts";

const POLICY = `
p, root, *, administer, allow
p, root, *, produce, allow
p, root, *, consume, allow
p, reader, ${TOPIC}, consume, allow
p, denied, *, consume, allow
p, denied, *, monitor, allow
p, denied, default, monitor, deny
`;

test("descriptions show a transactional id only to a subject that may list transactions", async (t) => {
  const { cluster, authority, as } = await startGuarded(t, POLICY, { model: DENY_MODEL });
  const { rpcAddress } = await cluster.untilLed();
  const folder = makeFolder(t);
  const run = async (name: string, ...args: string[]): Promise<string> => {
    const { cert, key } = await issueCertificate({ authority, kind: "client", name });
    const files = {
      "--tls-ca-file": authority.cert,
      "--tls-cert-file": cert,
      "--tls-key-file": key,
    };
    const flags = Object.entries(files).flatMap(([flag, pem]) => {
      writeFileSync(join(folder, flag), pem, { mode: 0o600 });
      return [flag, join(folder, flag)];
    });
    const { code, stdout, stderr } = await runCli([...args, ...flags, "--address", rpcAddress]);
    assert.equal(code, 0, stderr);
    return stdout + stderr;
  };
  await run("root", "topic", "create", TOPIC);
  await (await RawProducer.start((await as("root")).kafka, "payroll")).send("open");
  await run("reader", "consume", TOPIC, "--group", "export");
  for (const args of [
    ["topic", "describe", TOPIC],
    ["group", "describe", "export", "--json"],
  ]) {
    assert.match(await run("root", ...args), /payroll/);
    for (const subject of ["reader", "denied"]) {
      const limited = await run(subject, ...args);
      assert.match(limited, /open transaction: offset 0 of partition 0/);
      assert.doesNotMatch(limited, /payroll/);
    }
  }
});
