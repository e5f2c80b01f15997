import assert from "node:assert/strict";
import { PassThrough, Writable } from "node:stream";
import { describe, test } from "node:test";
import { commitOffsets } from "../../../test/support/consumer-groups.ts";
import { runCli, startServer } from "../../../test/support/server.ts";
import { ClusterClient } from "#clients/node";
import { FakeLogServer } from "../../clients/node/testing/fake-log-server.ts";
import type { Host } from "../host.ts";
import { main } from "../program.ts";
import { runWork } from "../run.ts";
import type { Work } from "../run.ts";
import { table } from "./table.ts";

/** Runs a command whose writes to standard output fail with this error code. */
async function runInto(
  code: string,
  run: (host: Host) => Promise<number>,
): Promise<{ exit: number; stderr: string }> {
  const error = Object.assign(new Error(`${code}: it is so`), { code });
  const stdout = new Writable({
    write: (_chunk, _encoding, done) => {
      done(error);
    },
  });
  const stderr = new PassThrough();
  let said = "";
  stderr.setEncoding("utf8").on("data", (text: string) => (said += text));
  const host: Host = {
    stdin: new PassThrough(),
    stdout,
    stderr,
    env: {},
    pid: 1,
    onEndSignal: () => () => undefined,
    exit: () => undefined,
  };
  const exit = await run(host);
  await new Promise((resolve) => setImmediate(resolve));
  return { exit, stderr: said };
}

const working =
  (work: Work) =>
  (host: Host): Promise<number> =>
    runWork(host, {}, work);

const helps = (host: Host): Promise<number> => main(["produce", "--help"], host);

const writesOnce: Work = ({ out }) => {
  out.line("data");
  return Promise.resolve(undefined);
};

/** Writes until the signal is aborted, like a command with `--follow`. */
const writesUntilAborted: Work = async ({ out, signal }) => {
  for (;;) {
    out.line("data");
    await out.flush();
    signal.throwIfAborted();
  }
};

describe("when cannot write to standard output", () => {
  test("a closed pipe ends a command with exit code 0 and no message", async () => {
    for (const run of [working(writesOnce), working(writesUntilAborted), helps]) {
      assert.deepEqual(await runInto("EPIPE", run), { exit: 0, stderr: "" });
    }
  });

  test("a closed pipe ends produce with an error, because it has not read all input", async (t) => {
    const { rpcAddress } = await startServer(t);
    const stdin = new PassThrough();
    stdin.write("one\n");
    const { exit, stderr } = await runInto("EPIPE", (host) =>
      main(["produce", "--json", "--address", rpcAddress], { ...host, stdin }),
    );
    assert.equal(exit, 74);
    assert.match(
      stderr,
      /standard output was closed: 1 record appended, and the rest of the input was not read/,
    );
  });

  test("a full disk ends a command with exit code 74 and the reason", async () => {
    for (const run of [working(writesOnce), working(writesUntilAborted), helps]) {
      const { exit, stderr } = await runInto("ENOSPC", run);
      assert.equal(exit, 74);
      assert.equal(stderr, "proglog: cannot write to standard output: ENOSPC: it is so\n");
    }
  });
});

/** Runs `consume` on a log with one record. `host` replaces parts of the test host. */
async function consumed(value: string, args: readonly string[], host: Partial<Host>) {
  await using server = await FakeLogServer.start();
  server.add(value);
  const stdout = new PassThrough();
  let printed = "";
  stdout.setEncoding("utf8").on("data", (text: string) => (printed += text));
  const all: Host = {
    stdin: new PassThrough(),
    stdout,
    stderr: new PassThrough(),
    env: {},
    pid: 1,
    onEndSignal: () => () => undefined,
    exit: () => undefined,
    ...host,
  };
  (host.stdout as PassThrough | undefined)?.pipe(stdout);
  const exit = await main(["consume", "--address", server.address, ...args], all);
  await new Promise((resolve) => setImmediate(resolve));
  return { exit, printed };
}

describe("records with control characters", () => {
  const value = "\u001b]0;title\u0007a\tb\r\nc\rd\u009b2J";

  test("are escaped on a terminal", async () => {
    const terminal = (): Host["stdout"] => Object.assign(new PassThrough(), { isTTY: true });
    const text = await consumed(value, [], { stdout: terminal() });
    const shown = "\\u001b]0;title\\u0007a\tb\r\nc\\u000dd\\u009b2J\n";
    assert.deepEqual(text, { exit: 0, printed: shown });
    const json = await consumed(value, ["--json"], { stdout: terminal() });
    assert.match(json.printed, /^[ -~]+\n$/);
    assert.equal((JSON.parse(json.printed) as { value: string }).value, value);
    const lines = await consumed("Windows\r", [], { stdout: terminal() });
    assert.equal(lines.printed, "Windows\r\n");
  });

  test("are escaped in JSON in a pipe, which keeps their value", async () => {
    const odd = `${value}\u007f\u0085\u2028\u202e\u2066\\u009b`;
    const { printed } = await consumed(odd, ["--json"], {});
    assert.match(printed, /^[ -~]+\n$/);
    assert.equal((JSON.parse(printed) as { value: string }).value, odd);
  });

  test("are not changed in a pipe", async () => {
    assert.equal((await consumed(value, [], {})).printed, `${value}\n`);
  });
});

describe("names that clients chose", () => {
  const name = "a\u001b[2J\u007f\u009b2J\u202e\u2028\r\n\t";
  const printed = async (address: string, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runCli([...args, "--address", address]);
    assert.equal(code, 0, stderr);
    assert.match(stdout, /^[ -~\n]+$/, args.join(" "));
    return stdout;
  };

  test("are printable in tables and in JSON, which keeps them as they are", async (t) => {
    const { rpcAddress, kafkaAddress = "" } = await startServer(t, { kafkaPort: "auto" });
    const settings = { [name]: name, myOwner: "a", my_owner: "b" };
    await using cluster = new ClusterClient(rpcAddress);
    await cluster.ask("CreateTopic", { name: "orders", partitions: 1, settings });
    await commitOffsets(kafkaAddress, name, { topic: "orders", committed: [0] });
    const json = async (...args: string[]): Promise<Record<string, unknown>> =>
      JSON.parse(await printed(rpcAddress, ...args, "--json")) as Record<string, unknown>;
    assert.deepEqual((await json("topic", "list", "orders"))["settings"], settings);
    assert.equal((await json("group", "list"))["name"], name);
    assert.equal((await json("group", "describe", name))["name"], name);
    assert.equal((await printed(rpcAddress, "group", "list")).split("\n").length, 3);
    await printed(rpcAddress, "topic", "list");
    await printed(rpcAddress, "group", "describe", name);
  });

  test("do not widen all rows of a table", () => {
    const lines = table([
      ["group", "state"],
      ["g".repeat(30_000), "Empty"],
      ["b", "Empty"],
    ]);
    assert.equal(lines.split("\n").at(-1), "b      Empty");
  });
});

test("consume --follow ends when the pipe is closed, even without a new record", async () => {
  let isForgotten = false;
  const onReaderGone = (listener: () => void): (() => void) => {
    setImmediate(listener);
    return () => (isForgotten = true);
  };
  assert.equal((await consumed("one", ["--follow"], { onReaderGone })).exit, 0);
  assert.ok(isForgotten);
  const neverGone = (): never => assert.fail("a command that ends by itself does not watch");
  assert.equal((await consumed("one", [], { onReaderGone: neverGone })).exit, 0);
});
