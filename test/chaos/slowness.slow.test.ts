import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolder, runProgram } from "../support/program.ts";

const SLOW_MS = 200;
/** A timer can fire a little early. A busy machine only makes the calls slower. */
const LEAST_MS = 150;

const PROGRAM = `
  import { once } from "node:events";
  import fs from "node:fs";
  import { connect, createServer } from "node:net";
  import { promisify } from "node:util";
  const times = {};
  const time = async (name, work) => {
    const began = performance.now();
    await work();
    times[name] = performance.now() - began;
  };
  const { O_CREAT, O_RDWR, O_DSYNC } = fs.constants;
  const file = await promisify(fs.open)("data", O_CREAT | O_RDWR | O_DSYNC);
  await time("write", () => promisify(fs.write)(file, "x"));
  await time("fsync", () => promisify(fs.fsync)(file));
  await time("fdatasync", () => promisify(fs.fdatasync)(file));
  const echo = createServer((socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
  await once(echo, "listening");
  const socket = connect(echo.address().port, "127.0.0.1");
  await once(socket, "connect");
  let text = "";
  await time("round trip", async () => {
    socket.write("one, ");
    text += await once(socket, "data");
  });
  socket.on("data", (bytes) => (text += bytes)).end("two");
  await once(socket, "close");
  echo.close();
  console.log(JSON.stringify({ times, text }));
`;

test("fsyncs, durable writes and dialled connections are slow, and lose nothing", (t) => {
  const cwd = makeFolder(t);
  const file = join(cwd, "slowness.json");
  writeFileSync(file, JSON.stringify({ syncMs: SLOW_MS, roundTripMs: SLOW_MS }));
  const module = new URL("slowness.mjs", import.meta.url).href;
  const args = ["--import", module, "--input-type=module", "--eval", PROGRAM];
  const output = runProgram(process.execPath, args, { cwd, env: { CHAOS_SLOWNESS_FILE: file } });
  const { times, text } = JSON.parse(output) as { times: Record<string, number>; text: string };
  assert.equal(text, "one, two");
  const slow = Object.keys(times).filter((name) => (times[name] ?? 0) > LEAST_MS);
  assert.deepEqual(slow, ["write", "fsync", "fdatasync", "round trip"]);
});
