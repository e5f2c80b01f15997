/** The last release opens the directory of a server that was killed after its synced mark, and before its idle fence. */
import assert from "node:assert/strict";
import { cpSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { BASE_LEVEL } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

const LOG = join("logs", "default");
const SEGMENT = join(LOG, `${"1".padStart(20, "0")}.log`);
const VALUES = Array.from({ length: 20 }, (_, at) => `value ${at}.`);
/** On a busy machine, the kill can come too late. */
const ATTEMPTS_MAX = 5;
/** The position of the synced mark's next offset in `raft.state`. */
const MARKED_OFFSET_AT = 16_384 + 32;

function markedOffset(dataDir: string): number {
  const bytes = readFileSync(join(dataDir, LOG, "raft.state"));
  return Number(bytes.readBigUInt64LE(MARKED_OFFSET_AT));
}

/** Returns whether no fence follows the last record. */
async function killInPause(dataDir: string): Promise<boolean> {
  await using server = new AgentProcess({
    dataDir,
    flags: ["--feature-level-max", `${BASE_LEVEL}`],
  });
  await using client = connect(await server.ready);
  for (const value of VALUES) await client.produce({ value });
  await until("the mark covers all records", () =>
    Promise.resolve(markedOffset(dataDir) === VALUES.length || undefined),
  );
  server.signal("SIGKILL");
  await server.ended;
  const segment = readFileSync(join(dataDir, SEGMENT));
  const lastRecordAt = segment.indexOf(VALUES.at(-1) as string);
  const fenceSalt = segment.subarray(56, 64);
  return !segment.includes(fenceSalt, lastRecordAt);
}

test("the last release opens a log that was killed in a short pause, and detects damage to its last write", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder);
  let dataDir: string | undefined;
  for (let attempt = 0; dataDir === undefined; attempt++) {
    assert.ok(attempt < ATTEMPTS_MAX, "the server is killed before its idle fence");
    const each = join(folder, `data-${attempt}`);
    if (await killInPause(each)) dataDir = each;
  }
  const damagedDir = join(folder, "damaged");
  // The killed server has left the socket of its lock, which cannot be copied.
  cpSync(dataDir, damagedDir, { recursive: true, filter: (path) => !statSync(path).isSocket() });
  const segment = readFileSync(join(damagedDir, SEGMENT));
  segment.write("X", segment.indexOf(VALUES.at(-1) as string));
  writeFileSync(join(damagedDir, SEGMENT), segment);

  for (const each of [dataDir, damagedDir]) {
    await using server = new AgentProcess({ dataDir: each, main });
    await using client = connect(await server.ready);
    for (const [offset, value] of VALUES.entries()) {
      const read = client.read(offset);
      const isLost = each === damagedDir && offset === VALUES.length - 1;
      if (isLost) await assert.rejects(read, { code: "DATA_LOSS" });
      else assert.equal((await read).text(), value);
    }
    assert.equal((await client.produce({ value: "next" })).offset, VALUES.length);
  }
});
