import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { beginCli, runCli } from "../../test/support/server.ts";
import { Users } from "#server/auth";

describe("kafka-user", () => {
  test("prints a line for the file of users", async () => {
    const { code, stdout, stderr } = await runCli(["kafka-user", "alice"], { input: "secret\r\n" });
    assert.deepEqual([code, stderr], [0, ""]);
    assert.equal(Users.parse(stdout, "file").find("alice")?.name, "alice");
    const json = await runCli(["kafka-user", "alice", "--json"], { input: "secret" });
    const { line } = JSON.parse(json.stdout) as { line: string };
    assert.match(line, /^alice, SCRAM/);
  });

  test("rejects names and passwords that clients cannot use", async () => {
    const cases: readonly [string, string, RegExp][] = [
      ["a,b", "secret", /^proglog: "a,b" is not a valid user name/],
      ["alice", "", /the password is empty/],
      ["alice", "\n", /the password is empty/],
      ["alice", "se\u001b[Dcret\n", /the password contains a control character/],
      ["alice", "one\ntwo\n", /standard input has more than one line/],
    ];
    for (const [name, input, message] of cases) {
      const { code, stdout, stderr } = await runCli(["kafka-user", name], { input });
      assert.deepEqual([code, stdout], [1, ""]);
      assert.match(stderr, message);
    }
  });

  test("asks twice on a terminal, and does not show the password", async () => {
    const answers: readonly [string, number][] = [
      ["secret", 0],
      ["Secret", 1],
    ];
    for (const [repeated, expected] of answers) {
      const run = beginCli(["kafka-user", "alice"]);
      const modes: boolean[] = [];
      const setRawMode = (isRaw: boolean) => modes.push(isRaw);
      Object.assign(run.stdin, { isTTY: true, setRawMode });
      run.stdin.write(`secret\r${repeated}\r`);
      const { code, stdout, stderr } = await run.ended;
      assert.equal(code, expected, stderr);
      assert.match(stderr, /^Password: \nRepeat the password: \n/);
      assert.doesNotMatch(stdout + stderr, /secret/i);
      assert.deepEqual(modes, [true, false]);
    }
  });
});
