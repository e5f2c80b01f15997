import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { below, seededRandom } from "../../../src/base/index.ts";
import { canMount, run } from "../support/mounts.ts";
import { EngineRun } from "./engine-run.ts";

/** System calls of the paused process finish within this time. */
const SETTLE_MS = 50;
const MERGE_TRIES_MAX = 2_000;
const EXTRA_CUTS_MAX = 50;
/** With fewer acknowledged records, a run would prove little. */
export const RECORDS_PER_CUT_MIN = 10;

/** An ext4 file system in a file. */
class Image implements Disposable {
  readonly point: string;
  readonly #folder: string;
  #number = 0;
  #isMounted = false;

  constructor() {
    this.#folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-power-")));
    this.point = join(this.#folder, "mounted");
    mkdirSync(this.point);
    run("truncate", "-s", "48M", this.#path);
    run("mkfs.ext4", "-q", "-F", this.#path);
    this.#mount();
  }

  get outside(): string {
    return this.#folder;
  }

  /**
   * Copies the current content of the disk. Data that is only in the page cache is not included.
   */
  copy(): void {
    run("cp", "--sparse=always", this.#path, this.#next);
  }

  /** Replaces the disk with the copy. */
  useCopy(): void {
    this.#unmount();
    rmSync(this.#path);
    this.#number++;
    this.#mount();
  }

  [Symbol.dispose](): void {
    if (this.#isMounted) this.#unmount();
    rmSync(this.#folder, { recursive: true });
  }

  get #path(): string {
    return join(this.#folder, `${this.#number}.img`);
  }
  get #next(): string {
    return join(this.#folder, `${this.#number + 1}.img`);
  }

  /**
   * With a long commit interval, ext4 writes its journal only on request, and not during a copy.
   */
  #mount(): void {
    run("mount", "-o", "loop,commit=300", this.#path, this.point);
    this.#isMounted = true;
  }

  #unmount(): void {
    run("umount", this.point);
    this.#isMounted = false;
  }
}

export function canMountImages(): boolean {
  if (!canMount()) return false;
  try {
    new Image()[Symbol.dispose]();
    return true;
  } catch {
    return false;
  }
}

/**
 * Repeatedly cuts the power of an ext4 file system to which a process appends. Only a copy of the
 * image remains, taken while the process is paused. Returns the number of acknowledged records.
 * Throws if one of them is lost. With `duringMerges`, each cut hits a merge: every second one its installation.
 */
export async function cutPower(seed: number, cuts: number, duringMerges = false): Promise<number> {
  const random = seededRandom(seed);
  using image = new Image();
  const run = new EngineRun(join(image.point, "data"), join(image.outside, "said"));
  if (duringMerges) run.allowMerges();
  // On a busy machine, the process appends little between two cuts, so further cuts follow.
  const hasTooFewRecords = (): boolean => run.acknowledged <= RECORDS_PER_CUT_MIN * cuts;
  for (let cut = 1; cut <= cuts || (hasTooFewRecords() && cut <= cuts + EXTRA_CUTS_MAX); cut++) {
    await using child = run.start({ rewrites: true });
    await child.opened();
    await sleep(50 + below(random, 250));
    child.signal("SIGSTOP");
    await sleep(SETTLE_MS);
    const step = cut % 2 === 0 ? "installing" : "writing";
    for (let tries = 0; duringMerges && run.mergeStep !== step; tries++) {
      assert.ok(tries < MERGE_TRIES_MAX, `no merge was found ${step}`);
      child.signal("SIGCONT");
      await sleep(1 + below(random, 5));
      child.signal("SIGSTOP");
      if (run.mergeStep === step) await sleep(SETTLE_MS);
    }
    image.copy();
    child.signal("SIGKILL");
    assert.equal(await child.ended, "SIGKILL");
    image.useCopy();
    await run.verify();
  }
  await run.verify("all");
  return run.acknowledged;
}
