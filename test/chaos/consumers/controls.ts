import { ProglogError } from "../../../src/base/index.ts";
import type { ClusterClient } from "../../../src/clients/node/index.ts";
import type { Fault } from "../faults/stage.ts";
import type { Scene } from "../features/feature.ts";
import { KEPT_OFFSETS } from "../load/tail.ts";
import { patiently, waitUnless } from "../wait.ts";

const CHANGE_EVERY_MS = 500;
const CHANGE_PATIENCE_MS = 10_000;
const LETTERS_PER_CHANGE = 200;

/** An operator pauses a group, ends its waits, redrives the dead letters at even offsets, and discards the others. */
export class Controls {
  readonly #scene: Scene;
  readonly #group: string;
  readonly #letterCount: () => number;
  readonly #returned = new Set<number>();
  /** The letters below this offset are redriven or discarded. */
  #settledTo = 0;
  #wantsPause = false;
  #isPaused = false;

  constructor(scene: Scene, group: string, letterCount: () => number) {
    this.#scene = scene;
    this.#group = group;
    this.#letterCount = letterCount;
  }

  get fault(): Fault {
    return {
      kind: "group-pause",
      track: "clients",
      title: "an operator pauses the group of the workers",
      run: async (stage) => {
        this.#wantsPause = true;
        const isPaused = await stage.until(() => this.#isPaused, CHANGE_PATIENCE_MS);
        await stage.hold(500, 2_000);
        this.#wantsPause = false;
        await stage.until(() => !this.#isPaused, CHANGE_PATIENCE_MS);
        return isPaused;
      },
    };
  }

  async run(): Promise<void> {
    const { lab, signal } = this.#scene;
    await using operator = lab.operator();
    while (!signal.aborted) {
      await this.#change(operator).catch((caught: unknown) => {
        if (!(caught instanceof ProglogError)) throw caught;
      });
      await waitUnless(CHANGE_EVERY_MS, signal);
    }
    await patiently(() => this.#change(operator));
  }

  /** For the output of a redriven letter. */
  returned(offset: number): void {
    const { journal } = this.#scene;
    if (offset % 2 === 1) {
      journal.violate("controls", `the discarded letter ${offset} has returned`);
    }
    if (this.#returned.has(offset)) {
      journal.violate("twice", `the letter ${offset} has two outputs`);
    }
    journal.highest("redriven letters", this.#returned.add(offset).size);
  }

  /** Older letters may have been deleted before their turn. */
  judge(): void {
    for (
      let offset = Math.max(0, this.#letterCount() - KEPT_OFFSETS);
      offset < this.#settledTo;
      offset++
    ) {
      if (offset % 2 === 1 || this.#returned.has(offset)) continue;
      this.#scene.journal.violate("lost", `the redriven letter ${offset} has no output`);
    }
  }

  async #change(operator: ClusterClient): Promise<void> {
    const { journal } = this.#scene;
    const first = this.#settledTo;
    const length = Math.min(this.#letterCount() - first, LETTERS_PER_CHANGE);
    const letters = Array.from({ length }, (_, at) => ({ from: first + at, to: first + at + 1 }));
    const { paused, retried } = await operator.ask("ChangeGroup", {
      group: this.#group,
      paused: this.#wantsPause,
      retryAll: true,
      redrive: letters.filter(({ from }) => from % 2 === 0),
      discard: letters.filter(({ from }) => from % 2 === 1),
    });
    journal.count("records that an operator retried", retried);
    this.#isPaused = paused;
    this.#settledTo += length;
  }
}
