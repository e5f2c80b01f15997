import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { makeFolder } from "../../test/support/program.ts";
import { createAuthority, DEFAULT_MODEL, issueCertificate } from "#server/auth";
import { silentObserver } from "#base";
import { completeConfig } from "./config/config.ts";
import { Security } from "./security.ts";

const OPTIONS = { clusterName: "c", logName: "default", observer: silentObserver };
const POLICY = "p, root, *, produce\r\n\r\np, root, *, consume\r\n";

/** Converts a text to the format of Windows editors. */
const SAVED: Readonly<Record<string, (text: string) => Buffer>> = {
  "UTF-8 with a byte-order mark": (text) => Buffer.from(`\ufeff${text}`),
};

describe("certificates and an access list", async () => {
  const authority = await createAuthority("test");
  const server = await issueCertificate({ authority, kind: "server", name: "localhost" });

  function configIn(folder: string, save: (text: string) => Buffer) {
    const write = (name: string, text: string | Buffer): string => {
      writeFileSync(join(folder, name), text);
      return join(folder, name);
    };
    const pem = (text: string): string => `\ufeff${text.replaceAll("\n", "\r\n")}`;
    return completeConfig({
      serverTlsCertFile: write("cert.pem", pem(server.cert)),
      serverTlsKeyFile: write("key.pem", pem(server.key)),
      serverTlsCaFile: write("ca.pem", pem(authority.cert)),
      aclPolicyFile: write("policy.csv", save(POLICY)),
    });
  }

  for (const [name, save] of Object.entries(SAVED)) {
    test(`are read, the list in ${name}`, async (t) => {
      using security = await Security.open(configIn(makeFolder(t), save), OPTIONS);
      assert.notEqual(security.openGate(undefined), undefined);
      assert.notEqual(security.tls, undefined);
    });
  }

  test("a deny line that no request can match is an error, and another such line is not", async (t) => {
    const folder = makeFolder(t);
    const aclModelFile = join(folder, "model.conf");
    const model = DEFAULT_MODEL.replace("p = sub, obj, act", "$&, eft").replace(
      "e = some(where (p.eft == allow))",
      "$& && !some(where (p.eft == deny))",
    );
    writeFileSync(aclModelFile, model);
    const open = (effect: string): Promise<Security> => {
      const policy = `p, ann, wages, consume, allow\np, ann, my wages, consume, ${effect}\n`;
      const config = configIn(folder, () => Buffer.from(policy));
      return Security.open({ ...config, aclModelFile }, OPTIONS);
    };
    (await open("allow")).close();
    await assert.rejects(open("deny"), {
      code: "CONFIGURATION",
      message: /^--acl-policy-file .*: line 2 does not deny anything: "my wages" is not a valid/,
    });
  });

  test("in a wrong encoding are errors that name the setting and the file", async (t) => {
    const folder = makeFolder(t);
    const config = configIn(folder, (text) => Buffer.from(text));
    writeFileSync(config.aclPolicyFile, Buffer.from(`${POLICY}p, Zo\xeb, *, consume`, "latin1"));
    const refusal = (message: string) => ({ code: "CONFIGURATION", message });
    await assert.rejects(
      Security.open(config, OPTIONS),
      refusal(`--acl-policy-file ${config.aclPolicyFile} is not UTF-8 text: save it as UTF-8`),
    );
    writeFileSync(config.serverTlsKeyFile, Buffer.from(server.key, "utf16le"));
    await assert.rejects(
      Security.open(config, OPTIONS),
      refusal(
        `--server-tls-key-file ${config.serverTlsKeyFile} is not UTF-8 text: save it as UTF-8`,
      ),
    );
  });
});
