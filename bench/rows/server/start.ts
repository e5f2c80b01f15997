import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execPath } from "node:process";
import { pathToFileURL } from "node:url";
import { BUILD, ROOT, startAgentProgram } from "../../support/agent-program.ts";
import { rated, ratedAgainst } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs } from "../../support/statistics.ts";

const RELEASE = join(ROOT, "test", "fixtures", "release-0.2.0", "package.tar.gz");
const HALF: Goal = { is: "<=", bound: 0.5 };

/** The time until a new process can work, against release 0.2.0; and the size of the package. */
async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  // With this variable, Node reads all its certificates at each start, which takes longer than an import.
  delete process.env.NODE_EXTRA_CA_CERTS;
  // Below the checkout, whose packages it needs.
  execFileSync("tar", ["-xzf", RELEASE, "-C", directory]);
  const release = join(directory, "package");
  // Outside of the checkout, as in a project that has no other package.
  const present = mkdtempSync(join(tmpdir(), "proglog-bench-"));
  const pairs = quick ? 3 : 9;
  const compare = async (
    what: string,
    measure: (folder: string) => Promise<number>,
  ): Promise<RowResult> => {
    const note = `${pairs} processes of each version, with the start of Node, without NODE_EXTRA_CA_CERTS`;
    const measured = await inPairs(
      pairs,
      () => measure(present),
      () => measure(release),
    );
    return ratedAgainst({ row: `${what}, against 0.2.0`, unit: "ms", note }, measured, HALF);
  };
  try {
    for (const name of ["dist", "package.json"]) {
      cpSync(join(BUILD, name), join(present, name), { recursive: true });
    }
    return [
      await compare("start until ready", (folder) => readyMs(folder, directory)),
      await compare("import of proglog/testing", (folder) => importMs(folder, "testing")),
      await compare("import of proglog", (folder) => importMs(folder, "client")),
      installedSize(),
    ];
  } finally {
    rmSync(present, { recursive: true });
  }
}

async function readyMs(folder: string, directory: string): Promise<number> {
  const dataDir = mkdtempSync(join(directory, "data-"));
  await using agent = await startAgentProgram(dataDir, folder);
  return agent.readyMs;
}

async function importMs(folder: string, entry: string): Promise<number> {
  const url = pathToFileURL(join(folder, "dist", entry, "index.js")).href;
  const args = ["--input-type=module", "--eval", `import ${JSON.stringify(url)};`];
  const begun = performance.now();
  const [code] = (await once(spawn(execPath, args, { stdio: "inherit" }), "exit")) as [unknown];
  if (code !== 0) throw new Error(`the import of ${url} ended with ${String(code)}`);
  return performance.now() - begun;
}

function installedSize(): RowResult {
  const args = ["pack", "--dry-run", "--json", "--silent"];
  const output = execFileSync("npm", args, { cwd: ROOT, encoding: "utf8", stdio: "pipe" });
  const [{ unpackedSize }] = JSON.parse(output) as [{ unpackedSize: number }];
  const note = "the files of the package, which has no dependencies";
  const named = { row: "installed size", unit: "MB", note };
  return rated(named, unpackedSize / 1e6, { is: "<=", bound: 10 });
}

export const row: Row = { run };
