/** The test runner must report every failure. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { connect, createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import fc from "fast-check";

import { makeRepository } from "../support/repository.ts";
import { root } from "../support/root.ts";
import { TEST_PORT_MIN } from "./port-guard.ts";

interface Outcome {
  readonly code: number | null;
  readonly out: string;
  readonly lastLine: string | undefined;
}

/** Creates a checkout with the given files, and returns Node's arguments that run its tests. */
function runnerArguments(t: TestContext, files: Readonly<Record<string, string>>): string[] {
  const folder = mkdtempSync(join(tmpdir(), "proglog-runner-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  symlinkSync(join(root, "node_modules"), join(folder, "node_modules"), "junction");
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), `import { describe, test } from "node:test";\n${text}`);
  }
  const loader = new URL("../../scripts/typescript.mjs", import.meta.url).href;
  return ["--import", loader, join(root, "test", "all.ts"), "--root", folder];
}

function runAll(
  t: TestContext,
  files: Readonly<Record<string, string>>,
  args: readonly string[] = [],
  more: NodeJS.ProcessEnv = {},
): Outcome {
  const all = [...runnerArguments(t, files), ...args];
  const env = { ...process.env, PROGLOG_REQUIRE_ALL: "", INIT_CWD: root, ...more };
  const { status, stdout } = spawnSync(process.execPath, all, { cwd: root, encoding: "utf8", env });
  return { code: status, out: stdout, lastLine: stdout.trimEnd().split("\n").at(-1) };
}

const PASSES = 'test("passes", () => {});';
const BREAKS = 'test("line\\u2028 \\u2029 \\n \\r breaks", () => {});';
const FAILS = 'test("fails", () => { throw new Error("the reason"); });';
/** Leaves two failing callbacks behind, for which Node's own reporter would print only a number. */
const LEFT = `test("z", () => {
  for (const ms of [100, 110]) setTimeout(() => { throw new Error("left behind"); }, ms);
});`;

/** Test files with one problem each, and the expected output. */
const TROUBLES: readonly [what: string, text: string, said: RegExp][] = [
  ["fails", FAILS, /✖ fails .*\n +Error: the reason/],
  ["nothing", 'import "./nothing.ts";', /✖ src\/nothing\/a\.test\.ts loads[^]*nothing\.ts/],
  ["mistake", "const = 1;", /✖ src\/mistake\/a\.test\.ts loads/],
  ["exit", 'test("x", () => process.exit(0));', /ended \(exit 0\) too early.* src\/exit/],
  ["kill", 'process.kill(process.pid, "SIGKILL");', /ended \(SIGKILL\) too early.* src\/kill/],
];

/** Test files that never end, for different reasons. */
const HUNG: readonly [what: string, text: string][] = [
  ["busy", 'test("x", () => { for (;;); });'],
  ["open", 'test("y", () => { setInterval(() => 0, 99); });'],
];

describe("the test runner", () => {
  test("reports each kind of problem, and adds up the results of its processes", (t) => {
    const files: Record<string, string> = {
      "src/fine/a.test.ts": `${BREAKS} describe("suite", () => { ${PASSES} });`,
      "src/fine/b.test.ts": `describe("suite", () => { ${PASSES} ${FAILS} });`,
      "test/c.test.ts": 'test("parent", async (t) => { await t.test("child", () => {}); });',
      "test/d.system.ts": FAILS,
    };
    for (const [what, text] of TROUBLES) files[`src/${what}/a.test.ts`] = text;
    const { code, out, lastLine } = runAll(t, files);
    for (const [, , said] of TROUBLES) assert.match(out, said);
    assert.match(out, /\nfailed: suite › fails\n/);
    // One failure for each problem, and one for the suite.
    assert.deepEqual({ code, lastLine }, { code: 1, lastLine: "5 passed, 6 failed" });
  });

  test("ends processes that hang or leave something open", (t) => {
    const files = Object.fromEntries(HUNG.map(([what, text]) => [`src/${what}/a.test.ts`, text]));
    const { code, out, lastLine } = runAll(t, files, ["--patience", "5"]);
    for (const [what] of HUNG) {
      assert.match(out, new RegExp(`✖ nothing happened for 5 s after .*, in src/${what}/`));
    }
    assert.equal(code, 1);
    assert.match(lastLine ?? "", /, 2 failed$/);
  });

  test("fails a test that waits too long, cleans up after it, and runs the next one", (t) => {
    const text = `
      const hang = (t) => new Promise(() => {
        const timer = setInterval(() => 0, 10);
        t.after(() => clearInterval(timer));
      });
      test("skips", (t) => t.skip());
      test("hangs", hang);
      describe("suite", () => test("parent", async (t) => {
        await t.test("child", hang);
        await t.test("sibling", () => {});
      }));
      ${PASSES}`;
    const { code, out, lastLine } = runAll(t, { "src/a.test.ts": text }, ["--patience", "15"]);
    assert.match(out, /✖ hangs .*\n +Error: the test timed out after waiting for 3 s/);
    assert.match(out, /✖ suite › parent › child .*\n +Error: the test timed out/);
    assert.deepEqual({ code, lastLine }, { code: 1, lastLine: "2 passed, 2 failed" });
  });

  test("does not time out a test that is busy, makes progress, or is in a slow file", (t) => {
    const pause = 'import { setTimeout as pause } from "node:timers/promises";';
    const files = {
      "src/busy.test.ts": `${pause} test("x", async () => {
        for (let n = 0; n < 10; n++) {
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600);
          await pause(1);
        }
      });`,
      "src/progress.test.ts": `${pause} test("x", async (t) => {
        for (let n = 0; n < 10; n++) await t.test("y", () => pause(600));
      });`,
      "src/waits.slow.test.ts": `${pause} test("x", () => pause(6_000));`,
    };
    // The timeout is 4 s, and 8 s in the slow file.
    const { out, lastLine } = runAll(t, files, ["src/", "--patience", "20"]);
    assert.equal(lastLine, "13 passed, 0 failed", out);
  });

  test("exits after SIGTERM with all its descendants, even if they ignore the signal", async (t) => {
    const stubborn = `process.on("SIGTERM", () => {});
      setTimeout(() => { console.log("survived"); process.exit(); }, 30_000);`;
    const program = JSON.stringify(`${stubborn} console.log("started");`);
    const files = {
      "src/a.test.ts": `import { spawn } from "node:child_process"; ${stubborn}
        spawn(process.execPath, ["--eval", ${program}], { stdio: "inherit", detached: true });`,
      "src/b.test.ts": 'console.log("next file");',
    };
    const args = [...runnerArguments(t, files), "--workers", "1"];
    const runner = spawn(process.execPath, args, { cwd: root });
    const exited = once(runner, "exit");
    let out = "";
    // All three processes share this pipe, so it ends when the last one has exited.
    for await (const text of runner.stdout.setEncoding("utf8")) {
      out += String(text);
      if (out.endsWith("started\n")) runner.kill("SIGTERM");
    }
    assert.equal(out, "started\n");
    assert.deepEqual(await exited, [130, null]);
  });

  test("reports errors that occur after their test has ended", (t) => {
    const files = {
      "src/late/a.test.ts": 'setTimeout(() => { throw new Error("too late"); });',
      "src/left/a.test.ts": LEFT,
      "src/more/a.test.ts": PASSES,
    };
    const { code, out, lastLine } = runAll(t, files);
    assert.match(out, /✖ Error: A resource .* activity .*too late/);
    assert.match(out, /✖ Error: Test "z" at src\/left.* activity after .*left behind/);
    assert.deepEqual({ code, lastLine }, { code: 1, lastLine: "2 passed, 2 failed" });
  });

  test("continues with the other files when a process ends too early", (t) => {
    const files = Object.fromEntries(
      Array.from({ length: 20 }, (_, at) => {
        const exits = at % 5 === 0;
        return [`src/a${at}.test.ts`, exits ? 'test("x", () => process.exit(0));' : PASSES];
      }),
    );
    const { code, out, lastLine } = runAll(t, files);
    assert.deepEqual({ code, lastLine }, { code: 1, lastLine: "16 passed, 4 failed" });
    assert.match(out, /^slowest files:\n( +\d+\.\d s src\/a\d+\.test\.ts\n){20}failed: /m);
  });

  test("starts no test of a file before the whole file is loaded", (t) => {
    const late = 'test("x", () => { if (!late) throw 0; }); const late = true;';
    const files = { "src/a.test.ts": late, "src/b.test.ts": late };
    const { code, lastLine } = runAll(t, files, ["--workers", "1"]);
    assert.deepEqual({ code, lastLine }, { code: 0, lastLine: "2 passed, 0 failed" });
  });

  test("selects files and tests", (t) => {
    const files = { "src/a.test.ts": `${PASSES} ${FAILS}`, "src/b.test.ts": FAILS };
    const { code, lastLine } = runAll(t, files, ["src/a", "--name", "^passes$"]);
    assert.deepEqual({ code, lastLine }, { code: 0, lastLine: "1 passed, 0 failed" });
  });

  test("fails if no test is selected", (t) => {
    const files = { "src/a.test.ts": PASSES };
    assert.equal(runAll(t, files, ["src/none"]).code, 2);
    assert.equal(runAll(t, files, ["--name", "none"]).code, 2);
  });

  test("rejects a mistyped option, and a mistyped path beside a correct one", (t) => {
    const files = { "src/a.test.ts": PASSES };
    assert.equal(runAll(t, files, ["--sed", "7"]).code, 2);
    assert.equal(runAll(t, files, ["src/a", "src/none"]).code, 2);
  });
});

describe("a test with a missing requirement", () => {
  const helper = JSON.stringify(join(root, "test/support/require.ts"));
  const needy = `import { skipUnless } from ${helper};\n test("x", skipUnless(false, "the moon"), () => {});`;

  test("is skipped, and the summary has the reason", (t) => {
    const { code, out, lastLine } = runAll(t, { "src/a.test.ts": needy });
    assert.deepEqual({ code, lastLine }, { code: 0, lastLine: "0 passed, 0 failed" });
    assert.match(out, /skipped: x \(MISSING: the moon\)/);
  });

  test("fails if everything is required", (t) => {
    const files = { "src/a.test.ts": PASSES, "src/b.test.ts": needy };
    const { code, lastLine } = runAll(t, files, [], { PROGLOG_REQUIRE_ALL: "1" });
    assert.deepEqual({ code, lastLine }, { code: 1, lastLine: "1 passed, 1 failed" });
  });

  test("also fails if its whole suite is skipped", (t) => {
    const suite = `import { skipUnless } from ${helper};
      describe("suite", skipUnless(false, "the moon"), () => { ${PASSES} });`;
    const files = { "src/a.test.ts": PASSES, "src/b.test.ts": suite };
    const { code, out } = runAll(t, files, [], { PROGLOG_REQUIRE_ALL: "1" });
    assert.match(out, /^failed: suite \(MISSING: the moon\)$/m);
    assert.equal(code, 1);
  });
});

describe("the seed of property tests", () => {
  const draws = `import fc from "fast-check";
    const drawn = fc.sample(fc.nat(), 5);
    test("x", () => console.log("drawn", drawn.join()));`;
  const files = { "src/a.test.ts": draws, "src/a.deep.test.ts": draws };
  const drawnIn = ({ out }: Outcome) => /^drawn (.+)$/m.exec(out)?.[1];
  const drawnWith = (seed: number) => fc.sample(fc.nat(), { numRuns: 5, seed }).join();

  test("is fixed in the quick tier, and can be given", (t) => {
    assert.equal(drawnIn(runAll(t, files)), drawnWith(1));
    assert.equal(drawnIn(runAll(t, files, ["--seed", "7"])), drawnWith(7));
    assert.equal(runAll(t, files, ["--seed", "seven"]).code, 2);
  });

  test("comes from the commit in the deep tier", (t) => {
    const { folder, git, commit } = makeRepository(t);
    commit({});
    const seed = Number.parseInt(git("rev-parse", "HEAD").slice(0, 7), 16);
    const outcome = runAll(t, files, ["--tier", "deep"], { GIT_DIR: join(folder, ".git") });
    assert.equal(drawnIn(outcome), drawnWith(seed));
  });

  test("is printed with the files that have failed or crashed", (t) => {
    const exits = 'test("x", () => process.exit(0));';
    const mixed = { "src/a.test.ts": FAILS, "src/b.test.ts": PASSES, "src/c.test.ts": exits };
    const { out } = runAll(t, mixed, ["--seed", "7", "--workers", "1"]);
    assert.match(out, /^repeat: npm test -- src\/a\.test\.ts src\/c\.test\.ts --seed=7$/m);
  });
});

describe("options of the test runner", () => {
  test("a slow file runs in the deep tier, or if its path is named", (t) => {
    const deep = "src/a.deep.test.ts";
    const slow = "src/a.slow.test.ts";
    const quick = "src/a.test.ts";
    const files = { [deep]: PASSES, [slow]: PASSES, [quick]: PASSES };
    const list = (...args: string[]) =>
      runAll(t, files, ["--list", ...args])
        .out.trim()
        .split("\n");
    assert.deepEqual(list(), [quick]);
    assert.deepEqual(list("src/a"), [slow, quick]);
    assert.deepEqual(list("--tier", "deep"), [deep, slow]);
    assert.deepEqual(list("--tier", "deep", "--exclude", ".slow.", "--exclude", "none"), [deep]);
  });

  test("runs the tests of the current folder, and all tests in other places", (t) => {
    const folder = mkdtempSync(join(tmpdir(), "proglog-caller-"));
    t.after(() => rmSync(folder, { recursive: true, force: true }));
    const files = { "src/one/a.test.ts": PASSES, "src/two/b.test.ts": PASSES };
    const listed = runAll(t, files, ["--list"], { INIT_CWD: folder });
    assert.equal(listed.out, "src/one/a.test.ts\nsrc/two/b.test.ts\n");
    const own = ["--root", root, "--list"];
    const inside = runAll(t, {}, own, { INIT_CWD: join(root, "src/server/telemetry") });
    assert.match(inside.out, /^src\/server\/telemetry\/logger\.test\.ts$/m);
    assert.doesNotMatch(inside.out, /^(?!src\/server\/telemetry\/)./m);
  });

  test("fails tests that use ports of others, and keeps their bytes from those ports", async (t) => {
    let connections = 0;
    const stranger = createServer((socket) => {
      connections += 1;
      socket.destroy();
    }).listen(0, "127.0.0.1");
    t.after(() => stranger.close());
    await once(stranger, "listening");
    const { port } = stranger.address() as AddressInfo;
    const text = `
      import assert from "node:assert/strict";
      import { createSocket } from "node:dgram";
      import { once } from "node:events";
      import { connect, createServer } from "node:net";
      const ended = (socket) => once(socket, "close").catch(() => undefined);
      test("tcp", () => ended(connect(${port}, "127.0.0.1")));
      test("fetch", () => fetch("http://localhost:${port}").catch(() => undefined));
      test("udp", async (t) => {
        const socket = createSocket("udp4");
        t.after(() => socket.close());
        await new Promise((done) => socket.send("x", 0, 1, ${port}, "0.0.0.0", done));
      });
      test("listen", () => ended(createServer().listen(${TEST_PORT_MIN - 1}, "127.0.0.1")));
      test("own", async () => {
        const server = createServer((socket) => socket.end()).listen(0, "127.0.0.1");
        await once(server, "listening");
        await once(connect(server.address().port, "127.0.0.1").resume(), "close");
        server.close();
      });
      test("settings", () => assert.equal(process.env.PROGLOG_ADDRESS, undefined));`;
    const address = { PROGLOG_ADDRESS: `127.0.0.1:${port}` };
    const { out, lastLine } = runAll(t, { "src/a.test.ts": text }, [], address);
    for (const name of ["tcp", "fetch", "udp"]) {
      assert.match(out, new RegExp(`✖ ${name} .*\\n.*:${port}, a port that it did not open`));
    }
    assert.match(out, /✖ listen .*\n.*listens on the fixed port/);
    assert.equal(lastLine, "2 passed, 4 failed");
    // The listener accepts in order, so earlier connections are counted before this one.
    await once(connect(port, "127.0.0.1").resume(), "close");
    assert.equal(connections, 1);
  });

  test("--debug-telemetry passes a folder to the tests, and prints it", (t) => {
    const print = 'test("x", () => console.log("folder", process.env.PROGLOG_DEBUG_TELEMETRY));';
    const { code, out } = runAll(t, { "src/a.test.ts": print }, ["--debug-telemetry"]);
    const [, told = ""] = /^folder (\S+)$/m.exec(out) ?? [];
    const [, said] = /^metrics and traces: (\S+)$/m.exec(out) ?? [];
    assert.equal(code, 0);
    assert.equal(said, told);
    rmSync(told, { recursive: true });
  });
});
