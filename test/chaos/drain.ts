import { createHash } from "node:crypto";
import { ProglogError } from "../../src/base/index.ts";
import type { Holding } from "../../sim/checkers/index.ts";
import { restartDamaged } from "./atlas.ts";
import { setClock } from "./clocks.ts";
import { retire } from "./faults/members.ts";
import type { Lab } from "./lab.ts";
import type { Histories } from "./load/histories.ts";
import type { History } from "./load/history.ts";
import { nameOf } from "./load/history.ts";
import type { Journal } from "./load/journal.ts";
import { textIn } from "./load/readers.ts";
import { endOf, hasColdSegments, readDirectory, SKIP } from "./segment-reader.ts";
import type { FoundEntry } from "./segment-reader.ts";
import { readPartitions } from "./segment-topics.ts";
import type { Watch } from "./watch.ts";
import { waitUnless } from "./wait.ts";

const HEALED_PATIENCE_MS = 180_000;
const READ_PATIENCE_MS = 60_000;
const STOP_PATIENCE_MS = 40_000;
/** Beyond the end of the log of any run. */
const FAR = 1_000_000_000;

/** What all servers have of a partition at the end of a run. */
export interface Drained {
  readonly next: number;
  readonly lowest: number;
  readonly holdings: readonly Holding[];
}

/** Undoes all faults. Resolves when all servers are members again and have all records. */
export async function heal(lab: Lab, watch: Watch, journal: Journal): Promise<number> {
  const begun = performance.now();
  lab.wires.heal();
  for (const { at, clockFile, server } of lab.places) {
    setClock(clockFile, 0);
    server?.signal("SIGCONT");
    if (server === undefined && at < lab.replicas) lab.start(at);
  }
  const late = AbortSignal.timeout(HEALED_PATIENCE_MS);
  for (const { at } of lab.core) await restartDamaged(lab, at);
  await retire(lab, watch, late);
  let index: number | undefined;
  const isHealed = (): boolean =>
    watch.members().length === lab.replicas &&
    lab.core.every(({ at }) => watch.hasCaughtUp(at, index ?? Infinity)) &&
    lab.core.every(({ dataDir }) => readDirectory(dataDir).damage.length === 0);
  while (!isHealed() && !late.aborted) {
    await waitUnless(100, late);
    index ??= watch.commitIndex();
    for (const { at, server } of lab.core) if (server === undefined) lab.start(at);
  }
  if (late.aborted) {
    const members = watch.members().map(({ name, role, matchedIndex, silentMs }) => {
      return `${name} ${role} has ${matchedIndex ?? "?"}, heard ${silentMs ?? "?"} ms ago`;
    });
    const damaged = lab.core.flatMap(({ name, dataDir }) =>
      readDirectory(dataDir).damage.map((what) => `${name}: ${what}`),
    );
    const facts = [...members, ...damaged.slice(0, 5)].join("; ");
    const seconds = HEALED_PATIENCE_MS / 1_000;
    const committed = index ?? "nothing";
    journal.violate(
      "no-recovery",
      `not complete ${seconds} s after the end of all faults, ${committed}: ${facts}`,
    );
  }
  return performance.now() - begun;
}

/** Reads all partitions from all servers, stops the servers, and reads their files. */
export async function drain(
  lab: Lab,
  { journal, present }: Histories,
): Promise<ReadonlyMap<History, Drained>> {
  const drained = new Map<History, Drained>();
  for (const history of present) drained.set(history, await readEverywhere(lab, history));
  await stopAll(lab, journal);
  if (lab.core.some(({ dataDir }) => hasColdSegments(dataDir))) await fetchBack(lab, journal);
  compareFiles(lab, drained, journal);
  return drained;
}

async function stopAll(lab: Lab, journal: Journal): Promise<void> {
  for (const { at, name } of lab.core) {
    if (await lab.stop(at, STOP_PATIENCE_MS)) continue;
    journal.violate(
      "slow-shutdown",
      `${name} does not shut down within ${STOP_PATIENCE_MS / 1_000} s`,
    );
  }
}

/** Runs the servers without tiering until their files have all records. */
async function fetchBack(lab: Lab, journal: Journal): Promise<void> {
  lab.isTiered = false;
  for (const { at } of lab.core) lab.start(at);
  const late = AbortSignal.timeout(HEALED_PATIENCE_MS);
  for (const { name, dataDir } of lab.core) {
    while (hasColdSegments(dataDir) && !late.aborted) await waitUnless(100, late);
    if (hasColdSegments(dataDir)) journal.violate("no-recovery", `${name} keeps cold segments`);
  }
  await Promise.all(lab.core.map(({ at }) => lab.stop(at, STOP_PATIENCE_MS)));
}

/** Reads a partition from all servers. */
async function readEverywhere(lab: Lab, history: History): Promise<Drained> {
  const next = await freshEnd(lab, history);
  const holdings: Holding[] = [];
  const digests = new Set<string>();
  for (const { at } of lab.core) {
    const { holding, digest } = await readBack(lab, at, next, history);
    holdings.push(holding);
    digests.add(digest);
  }
  if (digests.size !== 1) history.violate("D1", "the servers return different bytes");
  return { next, lowest: holdings[0]?.from ?? 0, holdings };
}

/** The end of the partition by a linearizable read. */
async function freshEnd(lab: Lab, history: History): Promise<number> {
  await using client = lab.client();
  const invokedAt = history.moment();
  try {
    await history.on(client).read(FAR, { consistency: "linearizable" });
  } catch (caught) {
    const { code, details } = ProglogError.from(caught);
    if (code !== "OFFSET_OUT_OF_RANGE") throw caught;
    const next = Number(details["next"]);
    history.tail(next, invokedAt);
    return next;
  }
  throw new Error(`there is a record at ${FAR}`);
}

async function readBack(
  lab: Lab,
  at: number,
  next: number,
  history: History,
): Promise<{ readonly holding: Holding; readonly digest: string }> {
  const late = AbortSignal.timeout(READ_PATIENCE_MS);
  for (;;) {
    await using client = lab.only(at);
    const log = history.on(client);
    const invokedAt = history.moment();
    try {
      const { lowest } = await log.offsets();
      const values: string[] = [];
      for await (const record of log.records({ from: lowest, limit: next - lowest })) {
        const text = textIn(record);
        history.saw(record.offset, text, invokedAt);
        values.push(nameOf(text) ?? text);
      }
      const hash = createHash("sha256");
      for await (const batches of log.batches({ from: lowest, limit: next - lowest })) {
        for (const batch of batches) hash.update(batch);
      }
      const holding = { replica: at, from: lowest, values };
      if (lowest + values.length === next || late.aborted) {
        return { holding, digest: hash.digest("base64") };
      }
    } catch (caught) {
      if (late.aborted) throw caught;
    }
    await waitUnless(200, late);
  }
}

/** Compares the files of all servers, with a reader that implements the format independently. */
function compareFiles(lab: Lab, drained: ReadonlyMap<History, Drained>, journal: Journal): void {
  const known = new Map<number, Pick<FoundEntry, "digest" | "rest">>();
  const terms = new Map<string, ReadonlyMap<number, number>>();
  for (const { at, name, dataDir } of lab.core) {
    const found = readDirectory(dataDir);
    const { partitions, damage } = readPartitions(dataDir, found);
    for (const what of [...found.damage, ...damage]) {
      journal.violate("files-differ", `${name}: ${what}`);
    }
    terms.set(name, termsOf(found.entries));
    for (const { index, type, digest, rest } of found.entries) {
      // Each server merges for itself.
      if (type === SKIP) continue;
      const other = known.get(index);
      const isOther = digest !== (other?.digest ?? digest) && digest !== undefined;
      if (isOther || rest !== (other?.rest ?? rest)) {
        journal.violate("files-differ", `${name} has a different entry ${index} in its files`);
      }
      known.set(index, { rest, digest: digest ?? other?.digest });
    }
    for (const [history, { holdings }] of drained) {
      const { from = 0, values = [] } = holdings.find(({ replica }) => replica === at) ?? {};
      const inFiles = partitions.get(history.name);
      values.forEach((value, n) => {
        const text = inFiles?.get(from + n);
        // Its content can still be on the disk.
        if (value === "" && text !== undefined && history.mayBeErased(from + n)) return;
        const there = text === undefined ? "nothing" : nameOf(text);
        if (there === value) return;
        const message = `${name} returned "${value}" at ${from + n}, its files have ${there ?? "another text"}`;
        history.violate("files-differ", message);
      });
    }
  }
  for (const [name, own] of terms) {
    for (const [index, term] of own) {
      if ([...terms.values()].every((other) => (other.get(index) ?? term) === term)) continue;
      journal.violate(
        "files-differ",
        `${name} has the term ${term} at index ${index}, unlike another server`,
      );
    }
  }
}

/** The term of each index, also of skipped ones. */
function termsOf(entries: readonly FoundEntry[]): Map<number, number> {
  const terms = new Map<number, number>();
  for (const entry of entries) {
    for (let index = entry.index; index < endOf(entry).index; index++) terms.set(index, entry.term);
  }
  return terms;
}
