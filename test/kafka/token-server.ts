import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { AgentConfig } from "../../src/agent/index.ts";
import { userLine } from "../../src/server/auth/index.ts";
import type { TestIssuer } from "../support/issuer.ts";

/** The only user with a password. */
export const USER = { name: "ada", password: "secret" } as const;

/** Writes an ACL and a file of users. Returns the settings of a server that accepts tokens and passwords. */
export async function tokenSettings(folder: string, issuer: TestIssuer) {
  const aclPolicyFile = join(folder, "tokens.csv");
  const lines = ["jwt:orders", USER.name, "root"].flatMap((name) =>
    ["produce", "consume"].map((action) => `p, ${name}, *, ${action}\n`),
  );
  writeFileSync(aclPolicyFile, [...lines, "p, root, *, administer\n"].join(""));
  const kafkaUsersFile = join(folder, "users");
  writeFileSync(kafkaUsersFile, await userLine(USER.name, USER.password));
  const settings = { ...issuer.settings, aclPolicyFile, kafkaUsersFile };
  return { ...settings, kafkaPort: "auto" } satisfies Partial<AgentConfig>;
}

/** Returns a function that moves `Date.now` forward, for the rest of the test. */
export function skippingTime(t: TestContext): (ms: number) => void {
  const { now } = Date;
  let skippedMs = 0;
  t.mock.method(Date, "now", () => now() + skippedMs);
  return (ms) => void (skippedMs += ms);
}
