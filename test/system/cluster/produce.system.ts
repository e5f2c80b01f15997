import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { produceThroughFailovers } from "./produce-failovers.ts";

const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-produce-")));
after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));

test("produce() stores each record once when the leader freezes or crashes", async () => {
  await produceThroughFailovers(join(folder, "failovers"), { kills: 1, freezes: 1 });
});
