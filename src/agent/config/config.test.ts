import assert from "node:assert/strict";
import fs from "node:fs";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { homedir, tmpdir } from "node:os";
import * as path from "node:path";
import { describe, test } from "node:test";
import { failCalls } from "../../../test/support/file-errors.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { ProglogError } from "#base";
import { completeConfig, loadConfig } from "./config.ts";
import type { ConfigSources } from "./config.ts";
import { defaultNodeName, keyOf, labelOf, SETTINGS, variableOf } from "./settings.ts";
import type { AgentConfig } from "./settings.ts";

/** Loads the configuration with a file of this name and content. */
async function loadWithFile(name: string, content: string | Buffer, sources: ConfigSources = {}) {
  const directory = await mkdtemp(path.join(tmpdir(), "proglog-config-"));
  try {
    const configFile = path.join(directory, name);
    await writeFile(configFile, content);
    return await loadConfig({ ...sources, configFile });
  } finally {
    await rm(directory, { recursive: true });
  }
}

/** The message of the `CONFIGURATION` error. */
async function refusal(refused: Promise<unknown>): Promise<string> {
  const error = await refused.then(
    () => assert.fail("no error"),
    (caught: unknown) => ProglogError.from(caught),
  );
  assert.equal(error.code, "CONFIGURATION");
  return error.message;
}

test("without any source, each setting has its default", async () => {
  const config = await loadConfig({});
  assert.equal(config.dataDir, SETTINGS.dataDir.fallback());
  assert.equal(config.bindAddr, "127.0.0.1:8401");
  assert.equal(config.rpcPort, 8400);
  assert.equal(config.httpPort, 0);
  assert.equal(config.fsync, "always");
  assert.equal(config.nodeName, "");
  assert.deepEqual(config, completeConfig({}));
});

test("flags override variables, variables the file, and the file the defaults", async () => {
  const content = "rpc-port: 1\nhttp-port: 1\ncluster-name: from-file\nnode-name: from-file\n";
  const config = await loadWithFile("proglog.yaml", content, {
    defaults: { logLevel: "warn", nodeName: "from-defaults" },
    env: { PROGLOG_RPC_PORT: "2", PROGLOG_HTTP_PORT: "2", PATH: "/bin" },
    flags: { rpcPort: "3" },
  });
  assert.equal(config.rpcPort, 3);
  assert.equal(config.httpPort, 2);
  assert.equal(config.clusterName, "from-file");
  assert.equal(config.nodeName, "from-file");
  assert.equal(config.logLevel, "warn");
});

test("flags, variables and keys follow from the names of settings, and include those of the book", () => {
  assert.equal(keyOf("aclModelFile"), "acl-model-file");
  assert.equal(variableOf("httpAllowOrigin"), "PROGLOG_HTTP_ALLOW_ORIGIN");
  const keys = Object.keys(SETTINGS).map(keyOf);
  const book = (
    "data-dir node-name bind-addr rpc-port start-join-addrs bootstrap acl-model-file " +
    "acl-policy-file server-tls-cert-file server-tls-key-file server-tls-ca-file " +
    "peer-tls-cert-file peer-tls-key-file peer-tls-ca-file"
  ).split(" ");
  assert.deepEqual(
    book.filter((key) => !keys.includes(key)),
    [],
  );
});

test("a file can be YAML or JSON, be empty, and be named by PROGLOG_CONFIG_FILE", async () => {
  const yaml = "http-port: auto\nretention-ms: 7d\nhttp-allow-origin:\n  - http://a.example\n";
  const config = await loadWithFile("c.yaml", yaml);
  assert.equal(config.httpPort, "auto");
  assert.equal(config.retentionMs, 7 * 86_400_000);
  assert.deepEqual(config.httpAllowOrigin, ["http://a.example"]);
  const json = await loadWithFile("c.json", '{"segment-bytes": 8192, "bootstrap": true}');
  assert.equal(json.segmentBytes, 8192);
  assert.equal(json.bootstrap, true);
  assert.equal((await loadWithFile("c.yaml", "# nothing\n")).rpcPort, 8400);

  const missing = path.join(tmpdir(), "proglog-no-such-file.yaml");
  const message = await refusal(loadConfig({ env: { PROGLOG_CONFIG_FILE: missing } }));
  assert.ok(message.includes(missing) && message.includes("ENOENT"), message);
});

test("a file can have a byte-order mark and CRLF, but must be UTF-8", async () => {
  const yaml = "node-name: b\r\n\r\ncluster-name: c\r\n";
  const json = '{\r\n"node-name": "b", "cluster-name": "c"}';
  for (const [name, text] of [
    ["c.yaml", yaml],
    ["c.json", json],
    ["C.JSON", json],
  ] as const) {
    for (const content of [text, `\ufeff${text}`]) {
      const { nodeName, clusterName } = await loadWithFile(name, content);
      assert.deepEqual([nodeName, clusterName], ["b", "c"]);
    }
    const utf16 = Buffer.from(`\ufeff${text}`, "utf16le");
    assert.match(await refusal(loadWithFile(name, utf16)), /c\.\w+ is not UTF-8 text/i);
  }
});

test("feature-level-max cannot be below the base level", async () => {
  const levelOf = async (text: string) =>
    (await loadConfig({ flags: { featureLevelMax: text } })).featureLevelMax;
  assert.deepEqual([await levelOf("9"), await levelOf("1000")], [9, 1_000]);
  assert.match(await refusal(levelOf("8")), /^--feature-level-max: "8" is not .* at least 9/);
  assert.throws(() => completeConfig({ featureLevelMax: 0 }), { code: "CONFIGURATION" });
});

describe("typed values", () => {
  test("are rejected and shown if they have quotes or white space around them, or an invisible character", async () => {
    for (const [variable, value, shown] of [
      ["PROGLOG_DATA_DIR", "'/srv/log'", `"'/srv/log'"`],
      ["PROGLOG_DATA_DIR", "/srv/log\u00a0# old", '"/srv/log\\u00a0# old"'],
      ["PROGLOG_ACL_POLICY_FILE", "''", `"''"`],
      ["PROGLOG_HTTP_PORT", "\r", '"\\r"'],
      ["PROGLOG_RPC_PORT", "8400\u200b", '"8400\\u200b"'],
      ["PROGLOG_JWT_AUDIENCE", "shop\r", '"shop\\r"'],
      ["PROGLOG_START_JOIN_ADDRS", "a:1,b\u00ad:1", '"b\\u00ad:1"'],
      ["PROGLOG_HTTP_ALLOW_HOST", "'a,b'", `"'a,b'"`],
      ["PROGLOG_SERF_RPC_AUTH", "'secret'", "the value"],
    ] as const) {
      const message = await refusal(loadConfig({ env: { [variable]: value } }));
      assert.ok(message.startsWith(`${variable}: ${shown} `), message);
    }
  });

  test("may start with the home directory, and have white space around list items", async () => {
    const env = {
      PROGLOG_DATA_DIR: "~/log",
      PROGLOG_START_JOIN_ADDRS: "a.example:1, b.example:1",
      // A Kubernetes Secret that was created from a file ends with a newline.
      PROGLOG_GOSSIP_KEY: `${Buffer.alloc(16).toString("base64")}\n`,
    };
    const config = await loadConfig({ env });
    assert.equal(config.dataDir, `${homedir()}/log`);
    assert.deepEqual(config.startJoinAddrs, ["a.example:1", "b.example:1"]);
    assert.equal(config.gossipKey.length, 1);
  });

  test("are kept if a directory of exactly this name exists", async (t) => {
    const dataDir = `${makeFolder(t)}/data `;
    await mkdir(dataDir);
    const config = await loadConfig({ env: { PROGLOG_DATA_DIR: dataDir } });
    assert.equal(config.dataDir, dataDir);
  });

  test("do not name another directory after a read error", async () => {
    const dataDir = "~/data";
    using _failing = failCalls(fs, "lstatSync", dataDir, "EIO");
    await assert.rejects(loadConfig({ env: { PROGLOG_DATA_DIR: dataDir } }), /~\/data.*EIO/);
  });

  test("are rejected if they are paths with a shell variable or the text of a PEM file", async () => {
    const flags = { dataDir: "$HOME/log", serverTlsCertFile: "-----BEGIN CERTIFICATE-----\nMII" };
    const message = await refusal(loadConfig({ flags }));
    assert.match(message, /^--data-dir: "\$HOME\/log" contains \$HOME, which only a shell expands/);
    assert.match(
      message,
      /\n--server-tls-cert-file: the value looks like the contents of a PEM file: pass the file's path instead$/,
    );
  });
});

test("error messages never contain a secret value", async () => {
  const secret = "c2VjcmV0LXNlY3JldC0hIQ";
  const messages = [
    await refusal(loadConfig({ env: { PROGLOG_GOSSIP_KEY: secret } })),
    await refusal(loadConfig({ flags: { gossipKey: `${secret}==,x` } })),
    await refusal(loadConfig({ flags: { serfRpcAuth: `${secret}\0` } })),
    await refusal(loadWithFile("c.yaml", `gossip-key: [${secret}, 7]\n`)),
    await refusal(loadWithFile("c.yaml", `gossip-key: ${secret}: x\n`)),
    await refusal(loadWithFile("c.yaml", `a: b\ngossip-key=${secret}\n`)),
    await refusal(loadWithFile("c.json", `{"gossip-key":${secret}}`)),
    await refusal(loadWithFile("c.json", `{"gossip-key":"${secret}\n"}`)),
  ];
  for (const message of messages) {
    assert.doesNotMatch(message, /c2Vj|[\n"]$/);
    assert.match(message, /gossip-key|GOSSIP_KEY|serf-rpc-auth|configuration file/);
  }
});

test("a file without valid settings is an error that names the file", async () => {
  for (const [name, content] of [
    ["c.json", "{"],
    ["c.yaml", "a: [1"],
    ["c.yaml", "- 1\n"],
    ["c.yaml", "just text"],
    ["c.yaml", "rpc-port: 1\nrpc-port: 2\n"],
  ] as const) {
    const message = await refusal(loadWithFile(name, content));
    assert.ok(message.includes(name), message);
  }
  assert.match(await refusal(loadConfig({ configFile: tmpdir() })), /EISDIR/);
});

test("an unknown setting is an error with a suggestion, in every source", async () => {
  const inFile = await refusal(loadWithFile("c.yaml", "dataDir: /x\nretention-byte: 1\n"));
  assert.match(inFile, /unknown setting dataDir \(did you mean data-dir\?\)/);
  assert.match(inFile, /unknown setting retention-byte \(did you mean retention-bytes\?\)/);
  const inEnv = await refusal(loadConfig({ env: { PROGLOG_RPC_PROT: "1" } }));
  assert.match(inEnv, /unknown setting PROGLOG_RPC_PROT \(did you mean PROGLOG_RPC_PORT\?\)/);
  const inFlags = await refusal(loadConfig({ flags: { nodName: "a" } }));
  assert.match(inFlags, /unknown setting --nod-name \(did you mean --node-name\?\)/);
  const inCode = () => completeConfig({ rpcPrt: 1 } as Record<string, unknown>);
  assert.throws(inCode, /unknown setting rpcPrt \(did you mean rpcPort\?\)/);
  const nothingNear = await refusal(loadWithFile("c.yaml", "colour: green\n"));
  assert.doesNotMatch(nothingNear, /did you mean/);
  await refusal(loadWithFile("c.yaml", "__proto__: 1\n"));
});

test("empty variables, those of other commands and those of Kubernetes are ignored", async () => {
  const config = await loadConfig({
    env: {
      PROGLOG_REQUIRE_ALL: "1",
      PROGLOG_ADDRESS: "127.0.0.1:1",
      PROGLOG_DATA_DIR: "",
      // Kubernetes sets these for services named proglog, proglog-http and proglog-0.
      PROGLOG_SERVICE_HOST: "10.0.0.1",
      PROGLOG_SERVICE_PORT_RPC: "8400",
      PROGLOG_PORT: "tcp://10.0.0.1:8400",
      PROGLOG_PORT_8400_TCP_ADDR: "10.0.0.1",
      PROGLOG_HTTP_PORT: "tcp://10.0.0.2:8080",
      PROGLOG_0_SERVICE_HOST: "10.0.0.3",
    },
  });
  assert.deepEqual(config, await loadConfig({}));
});

test("one message lists all invalid values, and says for each what is expected", async () => {
  const bad: Record<string, unknown> = {
    rpcPort: "70000",
    httpPort: -1,
    nodeName: "Über",
    bindAddr: "127.0.0.1",
    fsync: "never",
    segmentBytes: "4X",
    retentionMs: "soon",
    bootstrap: "maybe",
    traceSampling: "1.5",
    accessLog: "some",
    logFormat: "xml",
    httpAllowOrigin: "example.org",
    clusterName: "a/b",
    dataDir: 7,
  };
  const message = await refusal(loadConfig({ flags: bad }));
  const lines = message.split("\n");
  assert.equal(lines.length, Object.keys(bad).length);
  for (const name of Object.keys(bad)) {
    const line = lines.find((each) => each.startsWith(`--${keyOf(name)}: `));
    assert.match(line ?? "", / is not /, name);
  }
});

test("a rack keeps its case, and is a short name without spaces", async () => {
  for (const rack of ["eu-west-1a", "/DC1/Rack_2.b", "1", "r".repeat(63)]) {
    assert.equal((await loadConfig({ env: { PROGLOG_RACK: rack } })).rack, rack);
  }
  for (const rack of ["r".repeat(64), "eu west", "a,b", "$(ZONE)", "zürich"]) {
    const message = await refusal(loadConfig({ flags: { rack } }));
    assert.match(message, /^--rack: .* is not a rack name like eu-west-1a: up to 63 letters/);
  }
  assert.match(await refusal(loadConfig({ flags: { rack: "" } })), /^--rack is empty/);
  assert.equal((await loadWithFile("c.yaml", 'rack: ""', { env: { PROGLOG_RACK: "" } })).rack, "");
  assert.match(await refusal(loadWithFile("c.yaml", "broker.rack: a\n")), /use rack/);
});

test("a segment size beyond 2 GiB is an error that names the range", async () => {
  const message = await refusal(loadConfig({ flags: { segmentBytes: "2.1GiB" } }));
  assert.match(message, /"2.1GiB" is not a size from 4096 to 2147483648 bytes/);
});

test("sizes, durations, switches, lists and addresses accept their usual spellings", async () => {
  const read = async (flags: Record<string, unknown>) => await loadConfig({ flags });
  assert.equal((await read({ segmentBytes: "64MiB" })).segmentBytes, 64 * 2 ** 20);
  assert.equal((await read({ retentionBytes: "1.5GB" })).retentionBytes, 1.5e9);
  assert.equal((await read({ retentionMs: "90m" })).retentionMs, 5_400_000);
  assert.equal((await read({ retentionMs: "250" })).retentionMs, 250);
  assert.equal((await read({ bootstrap: "false" })).bootstrap, false);
  assert.equal((await read({ bootstrap: true })).bootstrap, true);
  assert.deepEqual((await read({ httpAllowOrigin: "http://a:1/, https://b" })).httpAllowOrigin, [
    "http://a:1",
    "https://b",
  ]);
  assert.equal((await read({ bindAddr: "[::1]:0" })).bindAddr, "[::1]:0");
  assert.equal((await read({ traceSampling: "0.25" })).traceSampling, 0.25);
  assert.equal((await read({ traceSampling: 1 })).traceSampling, 1);
  assert.equal((await read({ traceSampling: "auto" })).traceSampling, "auto");
  assert.equal((await read({ telemetry: "false" })).telemetry, false);
  assert.equal((await read({ advertiseRpcAddr: "a.example:1" })).advertiseRpcAddr, "a.example:1");
});

test("--bootstrap-expect needs --start-join-addrs and excludes --bootstrap", async () => {
  const env = { PROGLOG_BOOTSTRAP_EXPECT: "3" };
  assert.match(await refusal(loadConfig({ env })), /requires --start-join-addrs/);
  const flags = { startJoinAddrs: "127.0.0.1:1", bootstrap: true };
  assert.match(await refusal(loadConfig({ env, flags })), /set only one of these flags/);
  const config = await loadConfig({ env, flags: { startJoinAddrs: "127.0.0.1:1" } });
  assert.equal(config.bootstrapExpect, 3);
  await refusal(loadConfig({ flags: { bootstrapExpect: "three" } }));
  await loadConfig({ flags: { bootstrapExpect: 1 } });
  // An empty value is the same as none.
  await loadWithFile("c.yaml", 'bootstrap-expect: ""\nacl-model-file: ""\n');
});

test("without authentication, an address beyond loopback needs --insecure", async () => {
  assert.match(await refusal(loadConfig({ flags: { bindAddr: "0.0.0.0:8401" } })), /--insecure/);
  await refusal(loadConfig({ flags: { bindAddr: "127.0.0.1.example.org:8401" } }));
  const config = await loadConfig({ flags: { bindAddr: "0.0.0.0:8401", insecure: true } });
  assert.equal(config.insecure, true);
  for (const bindAddr of ["localhost:1", "127.1.2.3:1", "[::1]:1"]) {
    await loadConfig({ flags: { bindAddr } });
  }
});

test("an incomplete set of TLS or access list files is an error", async () => {
  const server = { serverTlsCertFile: "c.pem", serverTlsKeyFile: "k.pem" };
  const peer = { peerTlsCertFile: "c.pem", peerTlsKeyFile: "k.pem" };
  const halves: readonly [Record<string, string>, RegExp][] = [
    [{ serverTlsCertFile: "c.pem" }, /cert-file was specified without --server-tls-key-file/],
    [{ serverTlsKeyFile: "k.pem" }, /key-file was specified without --server-tls-cert-file/],
    [{ serverTlsCaFile: "ca.pem" }, /ca-file was specified without --server-tls-cert-file/],
    [{ ...peer, peerTlsKeyFile: "" }, /without --peer-tls-key-file/],
    [{ ...server, ...peer }, /peer-tls-cert-file was specified without --server-tls-ca-file/],
    [{ ...server, peerTlsShared: "true" }, /shared was specified without --server-tls-ca-file/],
    [{ aclModelFile: "model.conf" }, /model-file was specified without --acl-policy-file/],
    [{ aclAudit: "some" }, /must be one of denied, all/],
  ];
  for (const [flags, says] of halves) assert.match(await refusal(loadConfig({ flags })), says);
  await loadConfig({ flags: { ...server, ...peer, serverTlsCaFile: "ca.pem" } });
});

describe("certificates, an access list and --insecure together", () => {
  const certificate = { serverTlsCertFile: "c.pem", serverTlsKeyFile: "k.pem" };
  const withClients = { ...certificate, serverTlsCaFile: "ca.pem" };
  const peer = { peerTlsCertFile: "c.pem", peerTlsKeyFile: "k.pem" };
  const list = { aclPolicyFile: "policy.csv" };
  const users = { kafkaUsersFile: "users", kafkaPort: 9092 };
  const tokens = { jwtIssuer: "https://id.example", jwtAudience: "proglog" };
  const serf = { serfRpcAddr: "127.0.0.1:7373" };
  const everywhere = { bindAddr: "0.0.0.0:8401" };
  const exposed =
    /clients must authenticate over TLS: set one of --server-tls-ca-file.* --insecure/;
  const listWithoutTls =
    /--acl-policy-file policy\.csv was specified without --server-tls-cert-file: .* or remove --acl-policy-file/;
  const combinations: readonly (readonly [Partial<AgentConfig>, RegExp | "starts"])[] = [
    [{}, "starts"],
    [{ insecure: true }, "starts"],
    [certificate, "starts"],
    [withClients, "starts"],
    [{ ...certificate, ...everywhere }, exposed],
    [{ ...certificate, ...list, ...everywhere }, exposed],
    [{ ...certificate, ...everywhere, insecure: true }, "starts"],
    [{ ...withClients, ...everywhere }, "starts"],
    [{ ...certificate, kafkaUsersFile: "users", ...everywhere }, "starts"],
    [{ ...certificate, ...list, ...tokens, ...everywhere }, "starts"],
    [users, "starts"],
    [{ kafkaUsersFile: "users" }, /requires either --kafka-port or --server-tls-cert-file/],
    [{ ...users, ...everywhere }, /set --server-tls-cert-file and one of/],
    [{ ...users, startJoinAddrs: ["127.0.0.1:8411"] }, /certificates to authenticate each other/],
    [{ ...users, startJoinAddrs: ["127.0.0.1:8411"], insecure: true }, "starts"],
    [serf, "starts"],
    [{ ...withClients, ...serf }, /--serf-rpc-addr has no token/],
    [{ ...withClients, ...serf, serfRpcAuth: "token" }, "starts"],
    // Clients without a certificate are rejected, and other servers too.
    [{ ...certificate, ...list }, "starts"],
    [{ ...withClients, ...list }, "starts"],
    [{ ...withClients, ...peer, ...list }, "starts"],
    [{ ...withClients, ...list, insecure: true }, "starts"],
    // On loopback and without others, the server rejects all clients and all other servers.
    [list, "starts"],
    [{ ...list, aclModelFile: "model.conf" }, "starts"],
    [{ ...list, startJoinAddrs: ["127.0.0.1:8411"] }, listWithoutTls],
    [{ ...list, bindAddr: "0.0.0.0:8401", insecure: true }, listWithoutTls],
    [{ ...list, ...peer }, /--peer-tls-cert-file was specified without --server-tls-ca-file/],
    [
      { serverTlsCaFile: "ca.pem" },
      /--server-tls-ca-file was specified without --server-tls-cert-file/,
    ],
    [peer, /--peer-tls-cert-file was specified without --server-tls-ca-file/],
    [
      { ...certificate, ...peer },
      /--peer-tls-cert-file was specified without --server-tls-ca-file/,
    ],
    [{ peerTlsCaFile: "ca.pem" }, /--peer-tls-ca-file was specified without --peer-tls-cert-file/],
    [{ peerTlsShared: true }, /--peer-tls-shared was specified without --server-tls-ca-file/],
  ];
  for (const [settings, expected] of combinations) {
    const names = Object.keys(settings).map(keyOf).join(" ") || "none";
    test(`${names}: ${expected === "starts" ? expected : "is an error"}`, () => {
      if (expected === "starts") {
        completeConfig(settings);
      } else {
        assert.throws(() => completeConfig(settings), { code: "CONFIGURATION", message: expected });
      }
    });
  }
});

describe("the settings for tokens", () => {
  const tls = { serverTlsCertFile: "c.pem", serverTlsKeyFile: "k.pem" };
  const issuer = { jwtIssuer: "https://id.example/realms/a", jwtAudience: "proglog" };
  const usual = { ...tls, ...issuer, aclPolicyFile: "policy.csv" };
  const keys = { ...usual, jwtKeysFile: "keys.json" };
  const noTls = { serverTlsCertFile: "", serverTlsKeyFile: "" };

  test("accept discovery over HTTPS or on loopback, and any issuer with a keys file", () => {
    const valid: readonly Partial<AgentConfig>[] = [
      { ...usual, bindAddr: "0.0.0.0:8401" },
      { ...usual, jwtCaFile: "ca.pem", jwtDiscoveryTokenFile: "token" },
      { ...usual, jwtIssuer: "http://127.0.0.1:9000" },
      { ...usual, jwtIssuer: "http://[::1]:9000/" },
      { ...usual, jwtIssuer: "http://localhost:9000" },
      { ...usual, ...noTls, kafkaPort: 9092 },
      { ...usual, jwtPrincipalPrefix: "", jwtPrincipalClaim: "https://example.org/service" },
      { ...keys, jwtIssuer: "kubernetes/serviceaccount" },
      { ...usual, jwtAudienceClaim: "client_id", jwtProxy: "http://a:p%40ss@proxy:3128/" },
      { ...usual, jwtIssuer: "http://localhost:9000", jwtProxy: "http://[::1]:3128" },
    ];
    for (const settings of valid) completeConfig(settings);
    const { jwtPrincipalPrefix, jwtPrincipalClaim } = completeConfig(usual);
    assert.deepEqual([jwtPrincipalPrefix, jwtPrincipalClaim], ["jwt:", "sub"]);
  });

  test("reject combinations that are unsafe or have no effect", () => {
    const wrong: readonly (readonly [Partial<AgentConfig>, RegExp])[] = [
      [{ ...usual, jwtAudience: "" }, /^--jwt-issuer was specified without --jwt-audience/],
      [{ ...usual, aclPolicyFile: "" }, /^--jwt-issuer was specified without --acl-policy-file/],
      [{ jwtAudience: "a" }, /^--jwt-audience was specified without --jwt-issuer/],
      [{ jwtKeysFile: "a" }, /^--jwt-keys-file was specified without --jwt-issuer/],
      [{ jwtCaFile: "a" }, /^--jwt-ca-file was specified without --jwt-issuer/],
      [{ jwtDiscoveryTokenFile: "a" }, /^--jwt-discovery-token-file was specified without/],
      [{ jwtPrincipalPrefix: "" }, /^--jwt-principal-prefix was specified without --jwt-issuer/],
      [{ jwtPrincipalClaim: "azp" }, /^--jwt-principal-claim was specified without --jwt-issuer/],
      [{ ...usual, ...noTls }, /^--jwt-issuer has no effect/],
      [{ ...usual, jwtIssuer: "id.example" }, /is not an https URL/],
      [{ ...usual, jwtIssuer: "http://id.example" }, /is not an https URL/],
      [{ ...usual, jwtIssuer: "http://127.0.0.1.example" }, /is not an https URL/],
      [{ ...usual, jwtIssuer: "ftp://127.0.0.1" }, /is not an https URL/],
      [{ ...usual, jwtIssuer: "https://id.example/?realm=a" }, /a query or a fragment/],
      [{ ...usual, jwtIssuer: "https://a:secret@id.example" }, /^(?!.*secret).*a password/],
      [{ ...usual, jwtIssuer: "http://[::1]", jwtDiscoveryTokenFile: "a" }, /only over HTTPS/],
      [{ ...keys, jwtCaFile: "a" }, /^--jwt-ca-file is for OIDC discovery/],
      [{ ...keys, jwtDiscoveryTokenFile: "a" }, /^--jwt-discovery-token-file is for OIDC/],
      [{ jwtAudienceClaim: "azp" }, /^--jwt-audience-claim was specified without --jwt-issuer/],
      [{ ...usual, jwtAudienceClaim: "" }, /is not the name of a claim/],
      [{ jwtProxy: "http://a:secret@b" }, /^(?!.*secret)--jwt-proxy was specified without/],
      [
        { ...keys, jwtProxy: "http://a:secret@b" },
        /^(?!.*secret)--jwt-proxy is for OIDC discovery/,
      ],
      [{ ...usual, jwtProxy: "http://a:secret%zz@b" }, /^(?!.*secret).*percent-encoded/],
      [{ ...usual, jwtProxy: "http://a%:secret@b" }, /^(?!.*secret).*percent-encoded/],
      [{ ...usual, jwtProxy: "socks5://a:secret@b" }, /^(?!.*secret).*is not a URL such as/],
      [{ ...usual, jwtProxy: "http://a:1/secret@b" }, /^(?!.*secret).*is not a URL such as/],
      [
        { ...usual, jwtIssuer: "http://[::1]", jwtProxy: "http://a:secret@b" },
        /^(?!.*secret).*in plaintext/,
      ],
      [{ ...usual, jwtPrincipalClaim: "" }, /is not the name of a claim/],
    ];
    for (const [settings, message] of wrong) {
      assert.throws(() => completeConfig(settings), { code: "CONFIGURATION", message });
    }
  });

  test("reject a prefix that imitates a server or a certificate, or that no principal can have", () => {
    const prefixes = ["node:", "node:a", "CN=", "a,", 'a"', "a'", "é", "a\n", "a".repeat(255)];
    for (const jwtPrincipalPrefix of prefixes) {
      assert.throws(() => completeConfig({ ...usual, jwtPrincipalPrefix }), /is not a prefix/);
    }
  });
});

test("--http-port and --rpc-port cannot be the same", async () => {
  assert.match(await refusal(loadConfig({ flags: { httpPort: "8400" } })), /are both 8400/);
});

test("an advertised address is an error if others cannot use it or if two protocols share it", async () => {
  const key = Buffer.alloc(32, 1).toString("base64");
  const others = { startJoinAddrs: "10.0.0.2:8401", gossipKey: key, insecure: true };
  const beyond = { ...others, bindAddr: "10.0.0.1:8401" };
  const kafka = {
    kafkaPort: 9092,
    kafkaExternalPort: 9094,
    advertiseKafkaExternalAddr: "a.example:443",
  };
  const wrong: readonly [Record<string, unknown>, RegExp][] = [
    [
      { advertiseRpcAddr: "0.0.0.0:8400" },
      /--advertise-rpc-addr 0\.0\.0\.0:8400 is a wildcard address/,
    ],
    [
      { advertiseGossipAddr: "[::]:8401" },
      /--advertise-gossip-addr \[::\]:8401 is a wildcard address/,
    ],
    [{ advertiseKafkaAddr: "0.0.0.0:9092" }, /-kafka-addr 0\.0\.0\.0:9092 is a wildcard address/],
    [{ advertiseKafkaAddr: "a.example:0" }, /--advertise-kafka-addr a\.example:0 has port 0/],
    [{ advertiseKafkaAddr: "127.0.0.1:8401" }, /-kafka-addr and --bind-addr are both/],
    [{ advertiseHttpAddr: "a.example:0" }, /--advertise-http-addr a\.example:0 has port 0/],
    [
      { ...beyond, advertiseRpcAddr: "127.0.0.1:8400" },
      /is a loopback address, but --bind-addr 10\.0\.0\.1:8401 is not/,
    ],
    [{ ...beyond, advertiseGossipAddr: "localhost:8401" }, /connect to their own machines/],
    [
      { advertiseRpcAddr: "127.0.0.1:8401" },
      /-rpc-addr and --bind-addr are both 127\.0\.0\.1:8401/,
    ],
    [
      { advertiseExternalAddr: "a.example:1", advertiseGossipAddr: "a.example:1" },
      /-external-addr and --advertise-gossip-addr are both a\.example:1/,
    ],
    [{ externalPort: 8403 }, /--external-port requires --advertise-external-addr/],
    [
      { externalPort: 8400, advertiseExternalAddr: "a.example:443" },
      /--external-port and --rpc-port are both 8400: .* the two ports must differ/,
    ],
    [{ ...kafka, kafkaPort: 0 }, /--kafka-external-port was specified without --kafka-port/],
    [{ ...kafka, kafkaExternalPort: 0 }, /-addr was specified without --kafka-external-port/],
    [{ kafkaPort: 9092, kafkaExternalPort: 9094 }, /requires --advertise-kafka-external-addr/],
    [{ ...kafka, kafkaPort: 9094 }, /--kafka-external-port and --kafka-port are both 9094/],
    [{ ...kafka, healthPort: 9094 }, /--health-port and --kafka-external-port are both 9094/],
    [{ ...kafka, advertiseKafkaExternalAddr: "0.0.0.0:9094" }, /is a wildcard address/],
  ];
  for (const [flags, says] of wrong) assert.match(await refusal(loadConfig({ flags })), says);
  const right: readonly Record<string, unknown>[] = [
    { externalPort: 8403, advertiseExternalAddr: "a.example:443" },
    kafka,
    { ...beyond, advertiseRpcAddr: "a.example:8400", advertiseGossipAddr: "a.example:8401" },
    // All clients may be on this machine, and without seeds so may all servers.
    { ...beyond, advertiseExternalAddr: "127.0.0.1:8400" },
    { bindAddr: "0.0.0.0:8401", insecure: true, advertiseRpcAddr: "localhost:8400" },
    { advertiseRpcAddr: "10.0.0.1:8400", advertiseHttpAddr: "10.0.0.1:8400" },
  ];
  for (const flags of right) await loadConfig({ flags });
});

test("every host name becomes a DNS label", () => {
  assert.match(defaultNodeName(), /^[a-z0-9-]+$/);
  assert.equal(labelOf("proglog-0.proglog.default.svc"), "proglog-0");
  assert.equal(labelOf("My_Mac.local"), "my-mac");
  assert.equal(labelOf("-"), "proglog");
  assert.equal(labelOf(""), "proglog");
});

test("seeds and gossip keys are lists, and joining beyond loopback needs a key", async () => {
  const key = Buffer.alloc(32, 1).toString("base64");
  const flags = { startJoinAddrs: "a.example:8401, 10.0.0.1:8401", gossipKey: key };
  const config = await loadConfig({ flags });
  assert.deepEqual(config.startJoinAddrs, ["a.example:8401", "10.0.0.1:8401"]);
  assert.deepEqual(config.gossipKey, [key]);
  for (const wrong of ["short", key.slice(1), `${key},x`]) {
    assert.match(await refusal(loadConfig({ flags: { gossipKey: wrong } })), /--gossip-key/);
  }
  const beyond = { bindAddr: "0.0.0.0:1", insecure: true, startJoinAddrs: "10.0.0.1:1" };
  assert.match(await refusal(loadConfig({ flags: beyond })), /PROGLOG_GOSSIP_KEY/);
  await loadConfig({ flags: { ...beyond, gossipKey: key } });
});

test("--retention-total-bytes is off, or at least four segments", () => {
  assert.equal(completeConfig({}).retentionTotalBytes, 0);
  assert.throws(() => completeConfig({ retentionTotalBytes: 100 }), /at least 536870912 bytes/);
  assert.doesNotThrow(() =>
    completeConfig({ retentionTotalBytes: 2 ** 22, segmentBytes: 2 ** 20 }),
  );
});

test("--autopilot-remove-after is at least a minute, and --autopilot-voters-min at least --bootstrap-expect", () => {
  assert.deepEqual(
    [completeConfig({}).autopilotRemoveAfter, completeConfig({}).autopilotVotersMin],
    [0, 3],
  );
  const autopilotRemoveAfter = 3 * 86_400_000;
  assert.equal(completeConfig({ autopilotRemoveAfter }).autopilotRemoveAfter, 259_200_000);
  assert.throws(
    () => completeConfig({ autopilotRemoveAfter: 59_999 }),
    /--autopilot-remove-after 59999ms is too short.* set it to 60s or more/,
  );
  const five = { bootstrapExpect: 5, startJoinAddrs: ["127.0.0.1:1"] };
  assert.doesNotThrow(() => completeConfig(five));
  assert.throws(
    () => completeConfig({ ...five, autopilotRemoveAfter }),
    /--autopilot-voters-min 3 .* set it to 5 or more/,
  );
});

test("settings of the archive that cannot take effect are refused", async () => {
  const archive = "s3://bucket/shop";
  const cases: readonly (readonly [Record<string, unknown>, RegExp])[] = [
    [{ archiveRestore: true }, /--archive-restore was specified without --archive/],
    [
      { archiveEndpoint: "http://127.0.0.1:1" },
      /--archive-endpoint was specified without --archive/,
    ],
    [{ archiveCredentials: "aws" }, /--archive-credentials was specified without --archive/],
    [{ archiveEncryption: "AES256" }, /--archive-encryption was specified without --archive/],
    [{ archive: "/srv/archive", archiveEncryption: "AES256" }, /is a directory, but/],
    [{ archive, archiveRestore: true, startJoinAddrs: "b:1" }, /is for a single server/],
    [{ archive, archiveInterval: "0" }, /--archive-interval: "0" is not a duration from 10ms/],
    [{ archive: "/srv/log.TAR" }, /is a tar file/],
    [{ archive: "/srv/log/archive", dataDir: "/srv/log" }, /is in the data directory/],
    [{ archive: "bucket/shop", archiveRegion: "eu-west-1" }, /is a directory, but S3 options/],
  ];
  for (const [flags, said] of cases) assert.match(await refusal(loadConfig({ flags })), said);
  const beside = { archive: "/srv/log-archive", dataDir: "/srv/log", archiveRestore: "true" };
  assert.equal((await loadConfig({ flags: beside })).archiveInterval, 1_000);
  assert.equal((await loadConfig({ flags: { archive } })).archive, archive);
});

describe("numbers that could delete data by surprise", () => {
  async function warned(flags: Record<string, unknown>, env = {}) {
    const warnings: string[] = [];
    const config = await loadConfig({ flags, env, onWarning: (text) => warnings.push(text) });
    return { config, warnings };
  }

  test("the retention of the archive needs a unit below a second, in every source", async () => {
    for (const number of ["1", "999", "030", "1.5"]) {
      assert.equal(
        await refusal(loadConfig({ flags: { archiveRetention: number } })),
        `--archive-retention: ${number} has no unit, so it means milliseconds: specify ${number}d for days, or ${number}ms`,
      );
    }
    const env = { PROGLOG_ARCHIVE_RETENTION: "14" };
    assert.match(await refusal(loadConfig({ env })), /^PROGLOG_ARCHIVE_RETENTION: 14 has no unit/);
    const inFile = loadWithFile("c.yaml", "archive-retention: 90");
    assert.match(await refusal(inFile), /archive-retention: 90 has no unit/);
    for (const [archiveRetention, ms] of Object.entries({ "30ms": 30, "0.5s": 500, 1000: 1_000 })) {
      const { config, warnings } = await warned({ archiveRetention }, env);
      assert.deepEqual([completeConfig(config).archiveRetention, warnings], [ms, []]);
    }
  });

  test("the interval of compaction needs a unit too, and a name with a unit does not", async () => {
    assert.equal(
      await refusal(loadConfig({ flags: { compactionInterval: "30" } })),
      "--compaction-interval: 30 has no unit, so it means milliseconds: specify 30s for seconds, or 30ms",
    );
    assert.deepEqual((await warned({ retentionMs: "30", retentionBytes: "30" })).warnings, []);
    assert.deepEqual((await warned({ compactionInterval: "30ms" })).warnings, []);
  });

  test("every retention takes unlimited silently, and 0 with a warning", async () => {
    const names = Object.keys(SETTINGS).filter((name) => /retention/i.test(name));
    assert.equal(names.length, 8);
    for (const name of names as (keyof AgentConfig)[]) {
      const unlimited = await warned({}, { [variableOf(name)]: "unlimited" });
      assert.deepEqual([unlimited.config[name], unlimited.warnings], [0, []], name);
      for (const zero of [0, "0", name.endsWith("Bytes") ? "0GiB" : "0d"]) {
        const { config, warnings } = await warned({ [name]: zero });
        assert.deepEqual([config[name], warnings.length], [0, 1], name);
        assert.match(warnings.join(), new RegExp(`^--${keyOf(name)}: 0 means no limit.*unlimited`));
      }
    }
    assert.deepEqual((await warned({ autopilotRemoveAfter: "0" })).warnings, []);
  });
});

test("a memory limit without a unit is rejected, because it was meant in MiB", async () => {
  const limitOf = async (text: string) =>
    (await loadConfig({ env: { PROGLOG_MEMORY_LIMIT: text } })).memoryLimit;
  await assert.rejects(limitOf("256"), /like 256MiB/);
  assert.deepEqual(
    [await limitOf("0"), await limitOf("64MiB"), await limitOf("268435456")],
    [0, 2 ** 26, 2 ** 28],
  );
});

test("a Kafka setting gets its equivalent, spelled for the same source", async () => {
  const yaml = await refusal(loadWithFile("a.yaml", "num.partitions: 3"));
  assert.match(yaml, /num.partitions \(use kafka-topic-partitions\)/);
  const properties = await refusal(
    loadWithFile("server.properties", "# a\nnode.id=1\n# b\nlog.dirs=/a\n"),
  );
  assert.match(properties, /one per line.*\n.*use node-name.*\n.*use data-dir/);
  assert.match(
    await refusal(loadConfig({ env: { PROGLOG_LOG_DIRS: "/a" } })),
    /use PROGLOG_DATA_DIR/,
  );
  assert.throws(() => completeConfig({ numPartitions: 3 } as never), /use kafkaTopicPartitions/);
});

test("a KAFKA_ variable gets a warning unless its equivalent is set", async () => {
  const warnings: string[] = [];
  const env = {
    KAFKA_CFG_LOG_DIRS: "/a",
    KAFKA_NODE_ID: "1",
    PROGLOG_NODE_NAME: "a",
    KAFKA_BROKERS: "a:9092",
  };
  await loadConfig({ env, onWarning: (text) => warnings.push(text) });
  assert.deepEqual(warnings, ["KAFKA_CFG_LOG_DIRS is ignored: use PROGLOG_DATA_DIR"]);
});

test("a nested setting gets a hint with its flat name", async () => {
  assert.match(await refusal(loadWithFile("a.yaml", "kafka:\n  port: 9092\n")), /use kafka-port\)/);
});

test("a name with an invisible character is an error that shows the character", async () => {
  const inFile = await refusal(loadWithFile("a.yaml", "rack: a\nfs\u200bync: always\n"));
  assert.match(inFile, /unknown setting fs\\u200bync \(did you mean fsync\?\)/);
  const inEnv = await refusal(loadConfig({ env: { "\ufeffPROGLOG_ACL_POLICY_FILE": "a" } }));
  assert.match(inEnv, /unknown setting \\ufeffPROGLOG_ACL_POLICY_FILE/);
});
