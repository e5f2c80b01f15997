import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { hasFileModes } from "../../../test/support/capabilities.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { commandExists, skipUnless } from "../../../test/support/require.ts";
import { beginCli, FREE_PORTS, rootEnvironmentOf, runCli } from "../../../test/support/server.ts";
import { identityOf } from "#server/auth";

describe("certs", () => {
  test("creates an authority and certificates of each kind, and never replaces a file", async (t) => {
    const dir = join(makeFolder(t), "certs");
    const env = { CONFIG_DIR: dir };
    const init = await runCli(["certs", "init"], { env });
    assert.deepEqual(init.stdout, `${join(dir, "ca.pem")}\n${join(dir, "ca-key.pem")}\n`);
    const again = await runCli(["certs", "init"], { env });
    assert.equal(again.code, 78);
    assert.match(again.stderr, /ca\.pem: the file already exists: choose another --dir, or /);

    const issue = (...args: readonly string[]) => runCli(["certs", "issue", ...args], { env });
    assert.equal((await issue("--kind", "client", "--name", "root", "--days", "1")).code, 0);
    assert.equal(
      (await issue("--kind", "server", "--name", "a.example", "--host", "127.0.0.1")).code,
      0,
    );
    const peer = await issue("--kind", "peer", "--name", "p-0", "--cluster-name", "c", "--json");
    const { cert } = JSON.parse(peer.stdout) as { cert: string };
    const read = (name: string) => new X509Certificate(readFileSync(join(dir, name)));
    assert.match(read("root.pem").subject, /^CN=root$/m);
    assert.equal(read("a.example.pem").subjectAltName, "DNS:a.example, IP Address:127.0.0.1");
    assert.match(
      String(new X509Certificate(readFileSync(cert)).subjectAltName),
      /URI:spiffe:\/\/c\/node\/p-0/,
    );
    assert.equal((await issue("--kind", "peer", "--name", "*", "--cluster-name", "c")).code, 0);
    assert.equal(read("peers.pem").subjectAltName, "URI:spiffe://c/node/*");
    assert.equal((await issue("--kind", "server", "--name", "*")).code, 78);
    assert.ok(read("root.pem").verify(read("ca.pem").publicKey));
    // The files end with a newline, so that they can be concatenated.
    for (const name of ["ca.pem", "root.pem", "root-key.pem"]) {
      assert.match(readFileSync(join(dir, name), "utf8"), /-----\n$/, name);
    }
    if (hasFileModes) assert.equal(statSync(join(dir, "root-key.pem")).mode & 0o777, 0o600);
    assert.ok(Date.parse(read("root.pem").validTo) - Date.now() < 2 * 86_400_000);
  });

  test(
    "browser writes a file that OpenSSL opens with the printed password only",
    skipUnless(commandExists("openssl"), "the program openssl"),
    async (t) => {
      const dir = makeFolder(t);
      const certs = (...args: string[]) => runCli(["certs", ...args, "--dir", dir]);
      const missing = await certs("browser", "--name", "a b");
      assert.deepEqual(
        [missing.code, missing.stderr.includes("certs issue --kind client")],
        [78, true],
      );
      await certs("init");
      assert.equal((await certs("browser", "--name", "ca")).code, 78);
      await certs("issue", "--kind", "client", "--name", "a b");
      const read = (name: string): string => readFileSync(join(dir, name), "utf8");
      await certs("issue", "--kind", "server", "--name", "localhost");
      for (const end of [".pem", "-key.pem"]) writeFileSync(join(dir, `x${end}`), read(`ca${end}`));
      for (const name of ["localhost", "x"]) {
        assert.match((await certs("browser", "--name", name)).stderr, /not a client certificate/);
      }
      // As with an intermediate certificate.
      writeFileSync(join(dir, "a_b.pem"), read("a_b.pem") + read("ca.pem"));
      await certs("browser", "--name", "a b");
      const { stdout } = await certs("browser", "--name", "a b", "--json");
      const { file, password } = JSON.parse(stdout) as { file: string; password: string };
      assert.equal(file, join(dir, "a_b.p12"));
      if (hasFileModes) assert.equal(statSync(file).mode & 0o777, 0o600);
      const open = (given: string) =>
        spawnSync("openssl", ["pkcs12", "-in", file, "-nodes", "-passin", `pass:${given}`], {
          encoding: "utf8",
        });
      const blocks = open(password).stdout.match(/-----BEGIN[^]+?END [A-Z ]+-----\n/g);
      assert.equal(blocks?.join(""), read("a_b.pem") + read("a_b-key.pem"));
      // Some importers find the certificate of a key only by this attribute.
      assert.equal(open(password).stdout.match(/localKeyID/g)?.length, 2);
      assert.match(open("wrong").stderr, /mac verify error/i);
    },
  );

  test(
    "with an RSA authority, the advice for a client's certificate between servers works",
    skipUnless(commandExists("openssl"), "the program openssl"),
    async (t) => {
      const dir = makeFolder(t);
      const openssl = (line: string) => spawnSync("openssl", line.split(" "), { cwd: dir }).status;
      const certs = (line: string) => runCli([...line.split(" "), "--dir", dir]);
      const request =
        "req -x509 -newkey rsa:2048 -nodes -keyout ca-key.pem -out ca.pem -subj /CN=ca";
      assert.equal(
        openssl(`${request} -addext subjectKeyIdentifier=0102 -addext authorityKeyIdentifier=none`),
        0,
      );
      await certs("certs issue --kind server --name localhost");
      await certs("certs issue --kind client --name root");
      const files = (role: string, name: string) => [
        `--${role}-tls-cert-file=${join(dir, `${name}.pem`)}`,
        `--${role}-tls-key-file=${join(dir, `${name}-key.pem`)}`,
        `--${role}-tls-ca-file=${join(dir, "ca.pem")}`,
      ];
      const agent = ["agent", "--data-dir", join(dir, "data"), ...files("server", "localhost")];
      const { stderr } = await runCli([...agent, ...files("peer", "root")], { env: FREE_PORTS });
      const advice = (/certs issue .*/.exec(stderr)?.[0] ?? "")
        .replace("<node name>", "a")
        .replace("<cluster name>", "c")
        .replace("<address>", "127.0.0.1");
      assert.equal((await certs(advice)).code, 0, stderr);
      for (const purpose of ["sslclient", "sslserver"]) {
        assert.equal(
          openssl(`verify -CAfile ca.pem -purpose ${purpose} -verify_ip 127.0.0.1 a.pem`),
          0,
        );
      }
      const { subjectAltName } = new X509Certificate(readFileSync(join(dir, "a.pem")));
      assert.match(String(subjectAltName), /URI:spiffe:\/\/c\/node\/a,/);
    },
  );

  test("--host accepts lists, URLs and capital letters", async (t) => {
    const dir = makeFolder(t);
    await runCli(["certs", "init", "--dir", dir]);
    const args = ["certs", "issue", "--dir", dir, "--kind", "server", "--name", "LOG.Example"];
    const hosts = ["--host", "10.0.0.1, https://WWW.example/", "--host", "[::1]"];
    const { code, stdout, stderr } = await runCli([...args, ...hosts]);
    assert.equal(code, 0, stderr);
    const [file = ""] = stdout.split("\n");
    assert.equal(file, join(dir, "LOG.Example.pem"));
    const { subjectAltName } = new X509Certificate(readFileSync(file));
    const address = "IP Address:10.0.0.1, DNS:www.example, IP Address:0:0:0:0:0:0:0:1";
    assert.equal(subjectAltName, `DNS:log.example, ${address}`);
  });

  test("a client can have every name that servers accept", async (t) => {
    const dir = makeFolder(t);
    await runCli(["certs", "init", "--dir", dir]);
    for (const [name, file] of [
      ["alice@example.com", "alice@example.com.pem"],
      ["Ann Smith", "Ann_Smith.pem"],
      ["team/reports:daily", "team_reports_daily.pem"],
      ["a".repeat(64), `${"a".repeat(64)}.pem`],
    ] as const) {
      const args = ["certs", "issue", "--dir", dir, "--kind", "client", "--name", name];
      const { code, stderr } = await runCli(args);
      assert.equal(code, 0, stderr);
      const certificate = new X509Certificate(readFileSync(join(dir, file)));
      const clientAuthorities = [readFileSync(join(dir, "ca.pem"))];
      const peerAuthorities: X509Certificate[] = [];
      const rules = {
        clusterName: "c",
        clientAuthorities: clientAuthorities.map((pem) => new X509Certificate(pem)),
        peerAuthorities,
      };
      assert.deepEqual(identityOf(certificate, rules), { kind: "client", subject: name });
    }
  });

  test("the files of an authority can have a byte-order mark and Windows line endings", async (t) => {
    const dir = makeFolder(t);
    await runCli(["certs", "init", "--dir", dir]);
    for (const name of ["ca.pem", "ca-key.pem"]) {
      const text = readFileSync(join(dir, name), "utf8").replaceAll("\n", "\r\n");
      writeFileSync(join(dir, name), `\ufeff${text}`);
    }
    const args = ["certs", "issue", "--dir", dir, "--kind", "client", "--name", "root"];
    const { code, stderr } = await runCli(args);
    assert.equal(code, 0, stderr);
  });

  test("invalid names, hosts and files are errors that say what is allowed", async (t) => {
    const dir = makeFolder(t);
    const issue = (...args: readonly string[]) =>
      runCli(["certs", "issue", "--dir", dir, "--kind", "client", ...args]);
    const none = await issue("--name", "root");
    assert.equal(none.code, 78);
    assert.match(
      none.stderr,
      /the CA cannot be read: .*ca\.pem.*; create one with proglog certs init/,
    );
    await runCli(["certs", "init", "--dir", dir]);
    for (const name of ["../root", "ca", "", "a,b", "node:a", " root", "a\nb", "ann:"]) {
      assert.equal((await issue("--name", name)).code, 78, name);
    }
    assert.equal((await issue("--name", "x", "--kind", "king")).code, 2);
    for (const name of ["https://a.example", "a.example:8400", "ann@a.example"]) {
      const server = await issue("--name", name, "--kind", "server");
      assert.match(server.stderr, /a server name must be a host name without a port/);
    }
    assert.match((await issue("--name", "a", "--host", "a b")).stderr, /"a b" is not a host name/);
    const peer = await issue("--name", "a.example", "--kind", "peer");
    assert.match(peer.stderr, /a peer name must be a DNS label/);
    const capitals = await issue("--name", "a", "--kind", "peer", "--cluster-name", "Prod");
    assert.match(capitals.stderr, /--cluster-name "Prod" may contain only lower-case letters/);
    writeFileSync(join(dir, "ca-key.pem"), "no key");
    assert.match(
      (await issue("--name", "late")).stderr,
      /ca-key\.pem does not contain a private key \(found no PEM block/,
    );
  });
});

describe("dev --secure", () => {
  test("leaves no keys behind after a configuration error", async (t) => {
    const folder = makeFolder(t);
    const { TMPDIR } = process.env;
    process.env["TMPDIR"] = folder;
    try {
      assert.equal((await runCli(["dev", "--secure", "--rpc-port", "none"])).code, 78);
    } finally {
      if (TMPDIR === undefined) delete process.env["TMPDIR"];
      else process.env["TMPDIR"] = TMPDIR;
    }
    assert.deepEqual(readdirSync(folder), []);
  });

  test("a client with the printed variables is root, and one without a certificate is rejected", async () => {
    const run = beginCli(["dev", "--temporary", "--secure", "--http-port", "0"], FREE_PORTS);
    const env = await rootEnvironmentOf(run);
    const [, address = ""] = await run.says(/grpc (\S+),/);
    await run.says(/try: curl -X POST --cacert .+ --cert .+ --key .+ https:/);
    await run.says(
      /to connect as root from a browser: import .+root\.p12 with the password \w{24},/,
    );
    await run.says(new RegExp(`console: https://${address}/console/$`, "m"));
    const client = ["--address", address, "--timeout", "20"];
    assert.equal(env["PROGLOG_ADDRESS"], address);
    assert.equal((await runCli(["produce", "--timeout", "20"], { env, input: "hello\n" })).code, 0);
    const read = await runCli(["consume", "--timeout", "20", "--from", "start"], { env });
    assert.equal(read.stdout, "hello\n");
    const ca = env["PROGLOG_TLS_CA_FILE"] ?? "";
    const stranger = await runCli([
      "servers",
      "--address",
      address,
      "--timeout",
      "1",
      "--tls-ca-file",
      ca,
    ]);
    assert.equal(stranger.code, 1);
    const half = await runCli(["servers", ...client, "--tls-ca-file", ca, "--tls-cert-file", ca]);
    assert.equal(half.code, 78);
    run.signal("SIGTERM");
    assert.equal((await run.ended).code, 0);
    assert.throws(() => statSync(ca), "the certificates are deleted when the server ends");
  });
});
