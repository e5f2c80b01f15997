/**
 * The longest checks, started by hand: `npm run prove`. Each proof runs in parts, each part in its own
 * process. The result of every successful part is stored in `.prove/`, which Git ignores. A later run
 * continues from there, as long as the code that the proof runs has not changed.
 *
 *     npm run prove                     all parts without a result for the present code
 *     npm run prove -- bits kills       only proofs whose name contains one of these
 *     npm run prove -- --list           lists the proofs and their results, runs nothing
 *     npm run prove -- --minutes 30     starts no part after 30 minutes
 *     npm run prove -- --workers 1      number of parts that run at the same time
 *     npm run prove -- --json FILE      writes the results as JSON
 *
 * Exit code 1 when a part failed.
 */
import { execFileSync, fork } from "node:child_process";
import { readdirSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { dirname, join, relative, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { nameCode, readAllSources } from "./code.ts";
import type { Figures, Proof } from "./proof.ts";
import { Results } from "./results.ts";

const ROOT = dirname(dirname(import.meta.dirname));
const FOLDERS = ["src", "sim", "test"];
const RESULTS = ".prove";
const PART_MINUTES_MAX = 30;

interface Found {
  readonly file: string;
  readonly proof: Proof;
  readonly code: string;
}

async function findProofs(): Promise<Found[]> {
  const files = FOLDERS.flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".prove.ts"))
      .map((name) => join(ROOT, folder, name)),
  ).sort();
  const sources = readAllSources();
  const found: Found[] = [];
  for (const file of files) {
    const { proof } = (await import(pathToFileURL(file).href)) as { readonly proof: Proof };
    const path = relative(ROOT, file).split(sep).join("/");
    const code = nameCode(path, proof.isInProcess ?? false, sources);
    found.push({ file, proof, code: [code, ...conditions()].join(" ") });
  }
  return found;
}

/** A result says nothing about another version of Node, or about a run of another size. */
function conditions(): string[] {
  const sizes = Object.entries(process.env).filter(([name]) => name.startsWith("PROVE_"));
  return [process.version, ...sizes.map((entry) => entry.join("=")).sort()];
}

/** The commit, with a mark when files differ from it: figures are of one state of the code. */
function commitHere(): string {
  const git = (...args: string[]): string =>
    execFileSync("git", args, { cwd: ROOT, encoding: "utf8" }).trim();
  const isChanged = git("status", "--porcelain", "--", ...FOLDERS) !== "";
  return `${git("rev-parse", "--short=10", "HEAD")}${isChanged ? " with changes" : ""}`;
}

function runPart(file: string, part: number, { minutesMax }: Proof): Promise<Figures> {
  return new Promise((resolve, reject) => {
    const child = fork(join(import.meta.dirname, "part.ts"), [file, String(part)], {
      cwd: ROOT,
      // Short-lived garbage is most of what simulators make.
      execArgv: [...process.execArgv, "--max-semi-space-size=64"],
      stdio: ["ignore", "inherit", "inherit", "ipc"],
      timeout: (minutesMax ?? PART_MINUTES_MAX) * 60_000,
      killSignal: "SIGKILL",
    });
    let figures: Figures | undefined;
    child.on("message", (message) => {
      figures = message as Figures;
    });
    child.on("error", reject);
    child.on("exit", (code, signal) => {
      if (code === 0 && figures !== undefined) resolve(figures);
      else reject(new Error(`ended with ${signal ?? `exit ${code ?? "?"}`}`));
    });
  });
}

interface Run {
  readonly results: Results;
  readonly workers: number;
  readonly msMax: number;
}

/** Returns the number of failed parts. */
async function runProofs(found: readonly Found[], run: Run): Promise<number> {
  const waiting = found.flatMap(({ file, proof, code }) => {
    const { parts } = run.results.of(proof.name, code);
    const missing = Array.from({ length: proof.parts }, (_, part) => part);
    return missing.filter((part) => !(part in parts)).map((part) => ({ file, proof, code, part }));
  });
  const started = performance.now();
  let failed = 0;
  const work = async (): Promise<void> => {
    while (performance.now() - started < run.msMax) {
      const next = waiting.shift();
      if (next === undefined) return;
      const { file, proof, code, part } = next;
      const begun = performance.now();
      const label = `${proof.name} ${part + 1}/${proof.parts}`;
      try {
        const figures = await runPart(file, part, proof);
        const seconds = Math.round((performance.now() - begun) / 100) / 10;
        run.results.add(proof.name, code, { part, figures, seconds });
        process.stdout.write(`${label}: ${proof.summary([figures])} (${seconds} s)\n`);
      } catch (error) {
        failed++;
        process.stdout.write(`${label}: FAILED, ${String(error)}\n`);
      }
    }
  };
  await Promise.all(Array.from({ length: run.workers }, work));
  return failed;
}

function printState(found: readonly Found[], results: Results): void {
  for (const { proof, code } of found) {
    const { parts } = results.of(proof.name, code);
    const done = Object.values(parts);
    const what = done.length === 0 ? proof.title : proof.summary(done);
    process.stdout.write(`${proof.name}: ${done.length} of ${proof.parts} parts; ${what}\n`);
  }
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      list: { type: "boolean", default: false },
      minutes: { type: "string", default: "Infinity" },
      workers: { type: "string", default: String(Math.min(2, availableParallelism())) },
      json: { type: "string" },
    },
  });
  const results = new Results(join(ROOT, RESULTS), commitHere());
  const isChosen = ({ proof }: Found): boolean =>
    positionals.length === 0 || positionals.some((part) => proof.name.includes(part));
  const found = (await findProofs()).filter(isChosen);
  if (found.length === 0) throw new Error(`no proof has a name with ${positionals.join(" or ")}`);
  const run = { results, workers: Number(values.workers), msMax: Number(values.minutes) * 60_000 };
  const failed = values.list ? 0 : await runProofs(found, run);
  printState(found, results);
  if (values.json !== undefined) {
    const rows = found.map(({ proof: { name, title, parts }, code }) => ({
      name,
      title,
      partCount: parts,
      ...results.of(name, code),
    }));
    writeFileSync(values.json, `${JSON.stringify(rows, null, 2)}\n`);
  }
  process.stdout.write(`${failed} failed\n`);
  return failed === 0 ? 0 : 1;
}

process.exitCode = await main();
