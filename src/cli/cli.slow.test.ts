/** Behaviour that all commands share: help, errors, output. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { homedir } from "node:os";
import { describe, test } from "node:test";
import { beginCli, runCli, startServer } from "../../test/support/server.ts";
import { useSteadyTime } from "../clients/node/testing/steady-time.ts";

describe("the command line", () => {
  test("prints the version and the help on standard output", async () => {
    const packageJson = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
    const { version } = JSON.parse(packageJson) as { version: string };
    assert.deepEqual(await runCli(["--version"]), { code: 0, stdout: `${version}\n`, stderr: "" });
    const help = await runCli(["produce", "--help"]);
    assert.equal(help.code, 0);
    assert.match(help.stdout, /--header <name=value>/);
    assert.equal(help.stderr, "");
  });

  test("the help of a server begins with the usual options", async () => {
    for (const [command, first] of [
      ["dev", /Options:\n +--replicas[^]*--secure[^]*--data-dir/],
      ["agent", /Options:\n +--config-file[^]*--data-dir[^]*--start-join-addrs </],
    ] as const) {
      const { stdout } = await runCli([command, "--help"]);
      const [usual = "", others = ""] = stdout.split("Other settings:");
      assert.match(usual, first);
      assert.match(others, /--segment-bytes </);
    }
  });

  test("a server ignores the variables of clients", async () => {
    const env = { PROGLOG_USERNAME: "ada" };
    const { stderr } = await runCli(["agent", "--rpc-port", "x"], { env });
    assert.equal(stderr, 'proglog: --rpc-port: "x" is not a port: 0 to 65535\n');
  });

  test("a wrong command, flag or argument is a usage error that names a correction", async () => {
    for (const [args, meant] of [
      [["agnt"], /did you mean agent/i],
      [["agent", "--rpc-prt", "1"], /did you mean --rpc-port/i],
      [["--config-file", "a.yaml"], /use proglog agent --config-file\)/],
      [["--data-dir=a"], /use proglog agent --data-dir\)/],
      [["--versoin"], /did you mean --version/i],
      [["log", "vrify"], /did you mean verify/i],
      [["consume", "--from", "tomorrow"], /--from.*a time like/i],
      [["consume", "--from", "2026-02-30"], /--from.*a time like/i],
      [["log", "export", "x", "--from", "2026-01-31T25:00"], /--from.*a time like/i],
      [["consume", "--format", "xml"], /value, json, base64/],
      [["produce", "--header", "novalue"], /name=value/],
      [["produce", "hello world"], /not a valid topic name.* use --value/],
      [["produce", "hello", "-t", "orders"], /two topics were specified.* use --value/],
      [["consume", "-p", "al"], /at least 0, or all/],
      [["consume", "--last", "1", "--from", "0"], /cannot be used with/],
      [["consume", "--json", "-K", ":"], /remove --key-separator/],
      [["consume", "orders", "-o", "-3"], /--last N/],
      [["log", "export"], /'data-directory', or --address/],
      [["bench", "--records", "0"], /at least 1/],
      [["servers", "--address", "a b"], /"a b" is not a valid host:port/],
      [["cluster", "status", "--address", "a:0"], /"a:0" is not a valid host:port/],
      [["mirror", "--from", "a", "--to", "b:x"], /"b:x" is not a valid host:port/],
      [["log", "import", "--address", "a,,b"], /"" is not a valid host:port/],
      [["servers", "--address", "http://a:8080"], /host:port address: remove http:\/\/ .* 8400/],
      [["servers", "--address", "8500"], /host:port address: use localhost:8500/],
    ] as const) {
      const { code, stdout, stderr } = await runCli(args);
      assert.deepEqual({ code, stdout }, { code: 2, stdout: "" }, args.join(" "));
      assert.match(stderr, meant);
      assert.match(stderr, /^proglog: /);
    }
  });

  test("a usage error quotes arguments on one line, and never the value of an unknown flag", async () => {
    const { stderr } = await runCli(["consume", "--from", "x\u001b[2J\nproglog: done"]);
    assert.match(stderr, /^proglog: .*'x\\u001b\[2J\\nproglog: done' is invalid/);
    const secret = "c2VjcmV0LXNlY3JldC0hIQ==";
    const misspelt = await runCli(["agent", `--gosip-key=${secret}`]);
    assert.match(misspelt.stderr, /^proglog: unknown option '--gosip-key'\n/);
    const address = await runCli(["servers", "--address", "a b\nproglog: done"]);
    assert.match(
      address.stderr,
      /^proglog: .*"a b\\nproglog: done" contains an invisible character.*\n\(--help/,
    );
    const command = await runCli(["\u001b[2J"]);
    assert.match(command.stderr, /^proglog: unknown command '\\u001b\[2J'/);
  });

  test("invalid settings end the command with exit code 78 and one line each", async () => {
    const args = ["agent", "--rpc-port", "x", "--bootstrap-expect", "many"];
    const { code, stdout, stderr } = await runCli(args, { env: { PROGLOG_HTPP_PORT: "1" } });
    assert.deepEqual({ code, stdout }, { code: 78, stdout: "" });
    assert.deepEqual(stderr.trimEnd().split("\n"), [
      "proglog: unknown setting PROGLOG_HTPP_PORT (did you mean PROGLOG_HTTP_PORT?)",
      'proglog: --rpc-port: "x" is not a port: 0 to 65535',
      'proglog: --bootstrap-expect: "many" is not a number from 0 to 99',
    ]);
    const json = await runCli(["dev", "--replicas", "30", "--json"]);
    assert.equal(json.code, 78);
    const { error } = JSON.parse(json.stderr) as { error: { code: string; message: string } };
    assert.equal(error.code, "CONFIGURATION");
    assert.match(error.message, /--replicas 30/);
    const high = await runCli(["dev", "--temporary", "--replicas", "3", "--rpc-port", "65520"]);
    assert.equal(high.code, 78);
    assert.match(high.stderr, /port 65520 is too high for --replicas.*dev-3 would need port 65540/);
  });

  test("Ctrl-C ends a command that waits for its answer with 130, and without an error", async (t) => {
    const silent = createServer().listen(0, "127.0.0.1");
    t.after(() => silent.close());
    await once(silent, "listening");
    const { port } = silent.address() as AddressInfo;
    const run = beginCli(["cluster", "status", "--address", `127.0.0.1:${port}`]);
    const [socket] = (await once(silent, "connection")) as [Socket];
    t.after(() => socket.destroy());
    run.signal("SIGINT");
    assert.deepEqual(await run.ended, { code: 130, stdout: "", stderr: "" });
  });

  test("without a server, a command fails and names the address", async (t) => {
    useSteadyTime(t);
    const env = { PROGLOG_ADDRESS: "127.0.0.1:1" };
    const [servers, produce, follow] = await Promise.all([
      runCli(["servers"], { env }),
      runCli(["produce", "--timeout", "3"], { env, input: "a\n" }),
      runCli(["consume", "--follow"], { env }),
    ]);
    for (const { code, stdout, stderr } of [servers, produce, follow]) {
      assert.deepEqual({ code, stdout }, { code: 1, stdout: "" });
      assert.match(stderr, /127\.0\.0\.1:1/);
    }
    assert.match(produce.stderr, /no response from 127\.0\.0\.1:1 yet; waiting up to 3 s/);
    assert.match(produce.stderr, /0 records appended, 1 not acknowledged/);
  });
});

describe("produce and consume", () => {
  test("keep the bytes of each line, and its key, headers, time and offset", async (t) => {
    const { rpcAddress } = await startServer(t);
    const env = { PROGLOG_ADDRESS: rpcAddress };
    const input = ["one", "", "thr\xffee\r", "last"]
      .map((value) => Buffer.from(value, "latin1").toString("base64"))
      .join("\n");
    const args = ["produce", "--format", "base64", "--key", "k", "--header", "h=1=2"];
    const produced = await runCli(args, { env, input });
    assert.deepEqual([produced.code, produced.stdout], [0, ""]);
    assert.match(produced.stderr, /^proglog: 4 records appended, offsets 0 to 3\n$/);
    const all = await runCli(["consume", "--json"], { env });
    const lines = all.stdout.trimEnd().split("\n");
    const records = lines.map((line) => JSON.parse(line) as Record<string, unknown>);
    assert.deepEqual(
      records.map(({ timestamp_ms: time, ...record }) => ({ ...record, time: typeof time })),
      [
        { offset: 0, key: "k", value: "one" },
        { offset: 1, key: "k", value: "" },
        {
          offset: 2,
          key: "k",
          value_base64: Buffer.from("thr\xffee\r", "latin1").toString("base64"),
        },
        { offset: 3, key: "k", value: "last" },
      ].map((record) => ({ ...record, headers: [{ key: "h", value: "1=2" }], time: "number" })),
    );
    const since = new Date(Date.now() + 3_600_000).toISOString();
    const [part, later, base64, again] = await Promise.all([
      runCli(["consume", "--from", "1", "--limit", "2", "--format", "value"], { env }),
      runCli(["consume", "--from", since], { env }),
      runCli(["consume", "--from", "2", "--limit", "1", "--format", "base64"], { env }),
      runCli(["produce", "--format", "json", "--json"], { env, input: all.stdout }),
    ]);
    assert.deepEqual(part.stdout, "\nthr\ufffdee\r\n");
    assert.deepEqual(later, { code: 0, stdout: "", stderr: "" });
    assert.equal(base64.stdout, "dGhy/2VlDQ==\n");
    const acks = again.stdout.trimEnd().split("\n");
    const offsets = acks.map((line) => (JSON.parse(line) as { offset: number }).offset);
    assert.deepEqual(offsets, [4, 5, 6, 7]);
    const copy = await runCli(["consume", "--json", "--from", "4"], { env });
    assert.equal(copy.stdout.replace(/"offset":\d/g, ""), all.stdout.replace(/"offset":\d/g, ""));
    const outside = await runCli(["consume", "--from", "99", "--json"], { env });
    assert.equal(outside.code, 1);
    assert.match(outside.stderr, /"code":"OFFSET_OUT_OF_RANGE".*"next":"8"/);
    const inWords = await runCli(["consume", "--from", "99"], { env });
    assert.match(inWords.stderr, /outside of the log: 99; the log has offsets 0 to 7\n$/);
  });

  test("accept a byte-order mark and CRLF in the input, and reject UTF-16", async (t) => {
    const { rpcAddress } = await startServer(t);
    const env = { PROGLOG_ADDRESS: rpcAddress };
    const text = "Zoë\r\npear\r\n";
    const json = '{"value":"Zoë"}\r\n\r\n{"value":"pear"}\r\n  \r\n';
    const base64 = "Wm/Dqw==\r\ncGVhcg==\r\n";
    for (const [format, content] of [
      ["value", text],
      ["json", json],
      ["base64", base64],
    ] as const) {
      const inputs = [content.replaceAll("\r", ""), content, `\ufeff${content}`];
      for (const input of inputs) {
        const { code, stderr } = await runCli(["produce", "--format", format], { env, input });
        assert.equal(code, 0, stderr);
        assert.match(stderr, /^proglog: 2 records appended/);
      }
      // Windows PowerShell redirects output to files in this encoding.
      const input = Buffer.from(`\ufeff${content}`, "utf16le");
      const { code, stderr } = await runCli(["produce", "--format", format], { env, input });
      assert.notEqual(code, 0);
      assert.match(stderr, /line 1 of standard input is not UTF-8 text/);
      assert.equal(stderr.includes("--format base64"), format === "value");
    }
    assert.equal((await runCli(["consume"], { env })).stdout, "Zoë\npear\n".repeat(9));
  });

  test("--key and --header apply to JSON records without their own", async (t) => {
    const { rpcAddress } = await startServer(t);
    const env = { PROGLOG_ADDRESS: rpcAddress };
    const input = [
      '{"value":"a"}',
      '{"value":"b","key":"own"}',
      '{"value":"c","key":null,"headers":[{"key":"h","value":"own"},{"key":"x","value":"y"}]}',
    ].join("\n");
    const args = ["produce", "--format", "json", "--key", "k", "--header", "h=1"];
    assert.equal((await runCli(args, { env, input })).code, 0);
    const { stdout } = await runCli(["consume", "--json"], { env });
    const h = { key: "h", value: "1" };
    const own = { key: "h", value: "own" };
    assert.deepEqual(
      stdout
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line) as Record<string, unknown>)
        .map(({ key, headers }) => ({ key, headers })),
      [
        { key: "k", headers: [h] },
        { key: "own", headers: [h] },
        { key: undefined, headers: [own, { key: "x", value: "y" }] },
      ],
    );
  });

  test("an empty log is reported as one without records", async (t) => {
    const { rpcAddress } = await startServer(t);
    const env = { PROGLOG_ADDRESS: rpcAddress };
    const status = await runCli(["cluster", "status"], { env });
    assert.match(
      status.stdout,
      /^default has no records \(the next offset is 0\), committed index/m,
    );
    const outside = await runCli(["consume", "--from", "1"], { env });
    assert.match(outside.stderr, /: 1; the log has no records \(the next offset is 0\)\n$/);
  });

  test("a server that waits for others to create a cluster says so in its status", async (t) => {
    const { rpcAddress } = await startServer(t, {
      bootstrapExpect: 3,
      startJoinAddrs: ["127.0.0.1:1"],
    });
    const { code, stdout } = await runCli(["cluster", "status", "--address", rpcAddress]);
    assert.equal(code, 0);
    assert.match(
      stdout,
      /^\S+ does not belong to a cluster yet; --address selects another server\n$/,
    );
  });

  test("consume prints all records even if the server is behind, unless --stale is set", async (t) => {
    const { rpcAddress, commitLog, replica } = await startServer(t);
    for (const value of ["0", "1", "2"]) await commitLog.append({ value: Buffer.from(value) }, {});
    // Like a follower that learns of the last records only by asking the leader.
    const records = replica.partitions.default;
    Object.defineProperty(records, "highWatermark", { value: 1, configurable: true });
    replica.readBarrier = () => {
      Reflect.deleteProperty(records, "highWatermark");
      return Promise.resolve();
    };
    const args = ["consume", "--address", rpcAddress];
    assert.equal((await runCli([...args, "--stale"])).stdout, "0\n");
    assert.equal((await runCli(args)).stdout, "0\n1\n2\n");
  });

  test("an invalid line is an error with its number, after the lines before it were appended", async (t) => {
    const { rpcAddress, commitLog } = await startServer(t);
    const input = '{"value":"good"}\n{"value":7}\n{"value":"never read"}\n';
    const args = ["produce", "--format", "json", "--address", rpcAddress];
    const { code, stderr } = await runCli(args, { input });
    assert.equal(code, 1);
    assert.match(stderr, /1 record appended.*\n.*line 2: "value" must be a string or null/);
    assert.equal(commitLog.highWatermark, 1);
  });

  test("--follow prints new records until Ctrl-C, which is a success", async (t) => {
    const { rpcAddress, commitLog } = await startServer(t);
    await commitLog.append({ value: Buffer.from("before") }, {});
    const run = beginCli(["consume", "--follow", "--address", rpcAddress]);
    await run.says(/before/);
    await commitLog.append({ value: Buffer.from("after") }, {});
    await run.says(/after/);
    run.signal("SIGINT");
    assert.deepEqual(await run.ended, { code: 0, stdout: "before\nafter\n", stderr: "" });
  });

  test("--follow from an offset beyond the end prints a warning and waits", async (t) => {
    const { rpcAddress, commitLog } = await startServer(t);
    const run = beginCli(["consume", "--follow", "--from", "1", "--address", rpcAddress]);
    await run.says(
      /^proglog: offset 1 does not exist yet \(the next offset is 0\): waiting for it\n$/,
    );
    for (const value of ["skipped", "printed"]) {
      await commitLog.append({ value: Buffer.from(value) }, {});
    }
    await run.says(/^printed\n$/);
    run.signal("SIGINT");
    assert.equal((await run.ended).code, 0);
  });

  test("after Ctrl-C, produce appends the lines that it has read and exits with 130", async (t) => {
    const { rpcAddress, commitLog } = await startServer(t);
    const run = beginCli(["produce", "--address", rpcAddress]);
    const committed = new Promise<void>((resolve) => void commitLog.onCommit(resolve));
    run.stdin.write("read\nnot yet a line");
    await committed;
    run.signal("SIGINT");
    const { code, stderr } = await run.ended;
    const wanted = { code: 130, stderr: "proglog: 1 record appended, offsets 0 to 0\n" };
    assert.deepEqual({ code, stderr }, wanted);
  });

  test("produce fails at the next line after its server has stopped", async (t) => {
    const server = await startServer(t);
    const args = ["produce", "--json", "--timeout", "3", "--address", server.rpcAddress];
    const run = beginCli(args);
    run.stdin.write("first\n");
    await run.says(/"offset":0/);
    await server.close();
    // The input stays open, so only the failure can end the command.
    run.stdin.write("second\n");
    const { code, stderr } = await run.ended;
    assert.equal(code, 1);
    assert.match(stderr, /"code":"UNAVAILABLE"/);
  });
});

test("client settings with quotes or spaces are errors, which never quote a secret", async (t) => {
  const { rpcAddress } = await startServer(t);
  for (const typed of [`${rpcAddress}\r`, `'${rpcAddress}'`, ` ${rpcAddress} `]) {
    for (const { code, stderr } of [
      await runCli(["servers"], { env: { PROGLOG_ADDRESS: typed } }),
      await runCli(["servers", "--address", typed]),
    ]) {
      assert.notEqual(code, 0);
      assert.ok(stderr.includes(`${JSON.stringify(typed)} has quotes or white space`), stderr);
    }
  }
  for (const [command, name, problem] of [
    [["servers", "--address", rpcAddress], "PROGLOG_TOKEN", /without "Bearer" or quotes/],
    [["members", "--serf-rpc-addr", rpcAddress], "PROGLOG_SERF_RPC_AUTH", /the value has quotes/],
  ] as const) {
    const { stderr } = await runCli(command, { env: { [name]: "'hunter2'" } });
    assert.match(stderr, problem);
    assert.doesNotMatch(stderr, /hunter2/);
  }
  const key = "-----BEGIN PRIVATE KEY-----\nMIGHAgEA";
  const flag = await runCli(["servers", "--tls-key-file", key]);
  const variable = await runCli(["servers"], { env: { PROGLOG_TLS_KEY_FILE: `"${key}"` } });
  for (const [{ code, stderr }, name] of [
    [flag, "--tls-key-file"],
    [variable, "PROGLOG_TLS_KEY_FILE"],
  ] as const) {
    const message = `proglog: ${name}: the value looks like the contents of a PEM file: pass the file's path instead\n`;
    assert.deepEqual([code, stderr], [78, message]);
  }
  const home = await runCli(["servers"], { env: { PROGLOG_TLS_CA_FILE: "~/no such file" } });
  assert.ok(home.stderr.includes(`${homedir()}/no such file`), home.stderr);
});

test("an empty --address is an error and does not stand for the default", async (t) => {
  const { rpcAddress, commitLog } = await startServer(t);
  const env = { PROGLOG_ADDRESS: rpcAddress };
  const { code, stderr } = await runCli(["produce", "--address", "", "--value", "x"], { env });
  assert.equal(code, 2);
  assert.match(stderr, /"" is not a valid host:port/);
  assert.equal(commitLog.highWatermark, 0);
});

test("servers prints a table, or JSON with --json", async (t) => {
  const { rpcAddress, httpAddress } = await startServer(t, { nodeName: "only" });
  const [plain, json] = await Promise.all([
    runCli(["servers", "--address", rpcAddress]),
    runCli(["servers", "--address", rpcAddress, "--json"]),
  ]);
  const [, row] = plain.stdout.split("\n");
  assert.deepEqual(row?.split(/ +/), [
    "only",
    rpcAddress,
    httpAddress,
    "voter",
    "yes",
    "0",
    "always",
  ]);
  const { servers } = JSON.parse(json.stdout) as { servers: Record<string, unknown>[] };
  assert.equal(servers[0]?.["rpc_address"], rpcAddress);
  assert.equal(servers[0]["is_leader"], true);
});

test("bench --json prints one result for each part", async (t) => {
  const { rpcAddress, commitLog } = await startServer(t);
  const args = ["bench", "--records", "2000", "--size", "10", "--json", "--address", rpcAddress];
  const { code, stdout } = await runCli(args);
  assert.equal(code, 0);
  const rows = stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  assert.deepEqual(
    rows.map(({ what, records }) => [what, records]),
    [
      ["produce, batched", 2000],
      ["produce, one by one", 500],
      ["consume", 2000],
    ],
  );
  assert.ok(rows.every(({ records_per_second: rate }) => Number(rate) > 0));
  assert.equal(commitLog.highWatermark, 2500);
});
