import assert from "node:assert/strict";
import { test } from "node:test";
import {
  append,
  ArchivedServers,
  untilArchived,
  valuesOf,
} from "../../../test/support/archived-server.ts";
import { runCli } from "../../../test/support/server.ts";
import { readArchive } from "#storage/archive";
import { keyOf } from "../../storage/archive/packs/row.ts";

test("a start from an archive with a lost tail object names a command that restores the rest", async (t) => {
  const servers = new ArchivedServers(t);
  const agent = await servers.start("a");
  for (const value of ["one", "two", "lost", "later"]) {
    await untilArchived(agent);
    await append(agent, value);
  }
  await agent.close();
  const { tail } = (await readArchive(servers.store)) ?? assert.fail();
  await servers.store.delete([keyOf(tail.at(-2) ?? assert.fail())]);

  const message = await servers.start("b", { archiveRestore: true }).then(
    () => assert.fail("the server has started"),
    (error: unknown) => (error as Error).message,
  );
  const command = /"proglog (restore .* --allow-lost-erasures)"/.exec(message)?.[1];
  const args = (command ?? assert.fail(message)).replace("DIRECTORY", servers.path("b")).split(" ");
  const refused = await runCli(args.slice(0, -1));
  assert.match(refused.stderr, /could bring back erased records.*add --allow-lost-erasures/);
  assert.equal(refused.code, 1);
  const { code, stderr } = await runCli(args);
  assert.match(stderr, /the restore needs about .* of disk space/);
  assert.equal(code, 0);
  assert.deepEqual(await valuesOf(await servers.start("b", { archive: "" })), ["one", "two"]);
});
