/** `npm start` and `npm test` as the first commands in a fresh clone of the last commit. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { clone, needsClone } from "../support/package.ts";
import { freePorts, makeFolder, runProgram, startProgram } from "../support/program.ts";
import { firstSession, firstSessionIsThere, secondSession } from "../support/sessions.ts";

test("npm start in a fresh clone works, and its records survive kill -9", needsClone, async (t) => {
  const folder = makeFolder(t);
  const cwd = clone(folder);
  const env = freePorts(join(folder, "data"));

  const first = await startProgram(t, "npm", ["start"], { cwd, env });
  firstSession(first.http ?? "no HTTP");
  assert.notEqual(await first.end("SIGKILL"), 0);

  const second = await startProgram(t, "npm", ["start"], { cwd, env });
  firstSessionIsThere(second.http ?? "no HTTP");
  assert.equal(await second.end("SIGTERM"), 0, second.stderr());

  const fresh = freePorts(join(folder, "other data"));
  const third = await startProgram(t, "npm", ["start"], { cwd, env: fresh });
  secondSession(third.http ?? "no HTTP");
  assert.equal(await third.end("SIGINT"), 0, third.stderr());

  assert.match(runProgram(join(cwd, "proglog"), ["--version"], { cwd: folder }), /^\d+\.\d+/);
});

test("npm test in a fresh clone installs its dependencies", needsClone, (t) => {
  const cwd = clone(makeFolder(t));
  const output = runProgram("npm", ["test", "--", "test/repository/layers"], { cwd });
  assert.match(output, /\n\d+ passed, 0 failed\n$/);
});
