/** Harms objects of the running archive, and judges what its leader does about them (A9). */
import { pageKey } from "../../src/storage/archive/index.ts";
import { keyOf } from "../../src/storage/archive/packs/row.ts";
import { below, chance, type Random } from "../../src/base/index.ts";
import type { Archiver } from "./archiver.ts";
import { type Harm, harm, HARM_KINDS, type HarmKind, isAbout } from "./harm.ts";
import type { Stage } from "./stage.ts";

export class Repairs {
  readonly #stage: Stage;
  readonly #random: Random;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#random = stage.world.random("harm");
  }

  /** Only a leader that has read a page can write it again, so `hasStableLeader` allows the harm of one. */
  async harmAny(hasStableLeader: boolean): Promise<void> {
    const stage = this.#stage;
    const random = this.#random;
    const { direct } = stage.archive.bucket;
    const { packs = [], tail = [] } = (await stage.archive.look()) ?? {};
    const pages = hasStableLeader ? direct.keys("pages/") : [];
    // Without a hold, a lost tail object can be the only copy of an erasure.
    const rows = [...packs, ...(stage.isLossless ? tail : [])];
    // The log has the entries of the newest objects, so these are the ones that can be repaired.
    const objects =
      pages.length > 0 && chance(random, 0.2) ? pages : chance(random, 0.6) ? rows.slice(-4) : rows;
    const object = objects[below(random, objects.length)];
    if (object === undefined) return;
    const canFlip = stage.mixture.scrubBytesPerSecond > 0 && objects !== pages;
    const key = typeof object === "string" ? object : keyOf(object);
    if (!direct.objects.has(key) || stage.archive.harms.some((each) => each.key === key)) return;
    const kind = HARM_KINDS[below(random, canFlip ? 3 : 2)] as HarmKind;
    this.add(harm(direct, object, kind, random));
  }

  add(harmed: Harm): void {
    const stage = this.#stage;
    stage.archive.harms.push(harmed);
    stage.world.note(`${harmed.kind} ${harmed.key}`);
    stage.count("harms");
  }

  /** The harmed objects that the archive still needs. */
  async open(): Promise<Harm[]> {
    const { archive } = this.#stage;
    if (archive.harms.length === 0) return [];
    const { head, packs = [], tail = [] } = (await archive.look()) ?? {};
    const pages = head?.pages ?? [];
    const needed = new Set([...[...packs, ...tail].map(keyOf), ...pages.map(pageKey)]);
    return archive.harms.filter(({ key, original }) => {
      const present = archive.bucket.direct.objects.get(key);
      const isIntact = present !== undefined && Buffer.compare(present, original) === 0;
      return !isIntact && needed.has(key);
    });
  }

  /** What the leader has yet to do about the harm of these kinds; undefined if nothing. */
  async undone(
    leader: Archiver | undefined,
    kinds: readonly HarmKind[],
  ): Promise<string | undefined> {
    const all = await this.open();
    const open = all.filter(({ kind }) => kinds.includes(kind));
    if (open[0] === undefined) return undefined;
    const { writer, machine } = leader ?? {};
    const firstIndex = machine?.log?.entries.firstIndex ?? 0;
    const repairable = open.find(
      ({ row }) => row?.kind !== "pack" || row.before.index >= firstIndex,
    );
    writer?.collect();
    const { state, problem } = writer?.status ?? {};
    const status = `the leader is ${state}: ${problem}`;
    if (repairable !== undefined) {
      return `${repairable.key} is ${repairable.kind}, and is not replaced; ${status}`;
    }
    const isReported =
      state === "stopped" &&
      isAbout(all, problem ?? "") &&
      (leader?.damagedObjects ?? 0) >= open.length;
    return isReported
      ? undefined
      : `${open[0].key} is ${open[0].kind}, and is not reported; ${status}`;
  }

  /** Follows the leader's advice for what it cannot repair. */
  async putBack(): Promise<void> {
    for (const { key, original } of await this.open()) {
      this.#stage.archive.bucket.direct.objects.set(key, original);
      this.#stage.count("objectsPutBack");
    }
  }
}
