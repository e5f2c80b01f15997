import assert from "node:assert/strict";
import { once } from "node:events";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { basicAuthorization, type Clock, silentObserver, systemClock } from "#base";
import { Authorizer } from "./authorizer.ts";
import { HeaderLogins } from "./header-logins.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import { Passwords } from "./sasl.ts";
import { userLine, Users } from "./users.ts";

const value = Users.parse(await userLine("alice", "secret"), "users");

function connection(isAdmitted = true) {
  const users = { value, version: 0, onChange: () => () => undefined };
  const rules = () => ({ clusterName: "proglog", peerAuthorities: [] });
  const timeouts = new Set<() => void>();
  const after: Clock["after"] = (ms, callback) => {
    if (ms === baseLimits.loginTimeoutMs) timeouts.add(callback);
    else setImmediate(callback);
    return () => void timeouts.delete(callback);
  };
  const logins = new HeaderLogins({
    passwords: new Passwords(users),
    authorizer: new Authorizer({ rules, users }),
    observer: silentObserver,
    clock: { ...systemClock, after },
  });
  const socket = new PassThrough();
  const account = { subject: "anonymous" };
  logins.accept(socket, () => isAdmitted);
  const login = (password: string) =>
    logins.callerOf(socket, basicAuthorization({ username: "alice", password }), account);
  return { socket, account, login, timeOut: () => timeouts.forEach((callback) => callback()) };
}

test("a connection checks a password once, and then counts for its user", async () => {
  const { socket, account, login, timeOut } = connection();
  const first = login("secret");
  assert.equal(login("secret"), first);
  assert.equal(await first, login("secret"));
  timeOut();
  assert.deepEqual([account.subject, socket.destroyed], ["alice", false]);
});

test("a connection is closed without a user, or beyond the share of its user", async () => {
  const late = connection();
  const surplus = connection(false);
  assert.equal(await late.login("wrong"), late.login("wrong"));
  late.timeOut();
  assert.ok((await surplus.login("secret")).rejection(["produce"], "orders"));
  await once(surplus.socket, "close");
  assert.equal(late.socket.destroyed, true);
});

test("a connection has a limited number of wrong passwords", async () => {
  const { socket, login } = connection();
  for (let count = 0; count < limits.connectionPasswordsMax; count++) await login(`wrong ${count}`);
  assert.ok((await login("secret")).rejection(["produce"], "orders"));
  await once(socket, "close");
});
