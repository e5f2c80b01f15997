import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as limits from "./limits.ts";
import type { Current } from "./reloaded.ts";
import { Passwords } from "./sasl.ts";
import { userLine, Users } from "./users.ts";

const FILE = "users.txt";

describe("users with passwords", async () => {
  const alice = await userLine("alice", "secret");
  const bob = await userLine("Bob B.", "pass,=word");
  const text = `# A comment.\n\n${alice}\n${bob}\n`;

  function passwordsOf(value: Users) {
    const current: Current<Users> = { value, version: 1, onChange: () => () => undefined };
    return { current, passwords: new Passwords(current) };
  }

  const plain = (...parts: readonly string[]): Buffer => Buffer.from(parts.join("\0"));

  test("a line has no password, and differs each time", async () => {
    assert.doesNotMatch(alice, /secret/);
    assert.notEqual(await userLine("alice", "secret"), alice);
    assert.equal(Users.parse(text, FILE).find("alice")?.line, alice);
  });

  test("PLAIN accepts the right password only", async () => {
    const { passwords } = passwordsOf(Users.parse(text, FILE));
    const login = (message: Buffer) => passwords.begin("PLAIN").next(message);
    assert.equal((await login(plain("", "alice", "secret"))).user, "alice");
    assert.equal((await login(plain("Bob B.", "Bob B.", "pass,=word"))).user, "Bob B.");
    const refusals: readonly [Buffer, RegExp][] = [
      [plain("", "alice", "Secret"), /^the password for alice is wrong$/],
      [plain("", "eve\n", "secret"), /^there is no user "eve\\n"$/],
      [plain("root", "alice", "secret"), /cannot act as another user/],
      [plain("", "alice", ""), /malformed/],
      [plain("", "alice", "secret", ""), /malformed/],
      [plain("alice"), /malformed/],
    ];
    for (const [message, reason] of refusals) {
      await assert.rejects(login(message), { code: "UNAUTHENTICATED", message: reason });
    }
  });

  for (const mechanism of ["SCRAM-SHA-256", "SCRAM-SHA-512"]) {
    test(`${mechanism} answers an unknown user like a known one`, async () => {
      const { passwords } = passwordsOf(Users.parse(text, FILE));
      const challenge = async (name: string): Promise<string> => {
        const { response: answer } = await passwords
          .begin(mechanism)
          .next(Buffer.from(`n,,n=${name},r=x`));
        return Buffer.from(answer).toString();
      };
      const form = /^r=x[A-Za-z0-9+/]{24},s=([A-Za-z0-9+/]{22}==),i=(\d+)$/;
      const salts: (string | undefined)[] = [];
      for (const name of ["alice", "alice", "eve", "eve"]) {
        const [, salt, iterations] = form.exec(await challenge(name)) ?? [];
        assert.equal(iterations, String(limits.scramIterations));
        salts.push(salt);
      }
      // The salt of a name stays the same, with or without a user.
      assert.deepEqual([salts[0], salts[2]], [salts[1], salts[3]]);
      assert.notEqual(salts[0], salts[2]);
    });
  }

  test("a login ends when the password changes", async () => {
    const { passwords, current } = passwordsOf(Users.parse(text, FILE));
    const login = passwords.begin("PLAIN");
    await login.next(plain("", "alice", "secret"));
    const change = (changed: string) =>
      Object.assign(current, { value: Users.parse(changed, FILE) });
    change(`${text}${await userLine("carol", "x")}`);
    assert.equal(login.isCurrent(), true);
    change(`${await userLine("alice", "other")}\n${bob}`);
    assert.equal(login.isCurrent(), false);
  });

  test("a line that cannot be used is named, and its keys are not shown", () => {
    const weak = alice.replaceAll(`$${limits.scramIterations}:`, "$4095:");
    const cases: readonly [string, RegExp][] = [
      [`${text}${alice}`, /^users\.txt: line 5 defines the user alice again/],
      [`${text}${alice.slice(0, -9)}`, /^users\.txt: line 5 /],
      [`${bob}\n${alice.slice(0, -9)}`, /^users\.txt: line 2 is incomplete .* proglog kafka-user$/],
      [`${bob}${alice}`, /^users\.txt: line 1 is incomplete/],
      [alice.replace(/, SCRAM-SHA-512.*/, ""), /^users\.txt: line 1 is incomplete/],
      [
        alice.replace("alice", "node:a"),
        /^users\.txt: line 1 begins with "node:a", which is not a valid user name/,
      ],
      ["alice:secret", /^users\.txt: line 1 is incomplete/],
      [weak, /^users\.txt: line 1 has 4095 iterations; 4096 to /],
    ];
    for (const [content, message] of cases) {
      assert.throws(
        () => Users.parse(content, FILE),
        (error: Error) => {
          assert.match(error.message, message);
          assert.doesNotMatch(error.message, /secret|SCRAM/);
          return true;
        },
      );
    }
  });
});
