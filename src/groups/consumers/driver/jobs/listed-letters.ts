import type { PartitionReader } from "#server/service";

const LETTERS_MAX = 20_000;

/**
 * Remembers the letters of the dead jobs that lists have shown last, if those jobs have lost their rows. A client can
 * then retry or discard what it has listed, although nothing else leads from such a job's position to its letter.
 */
export class ListedLetters {
  readonly #offsets = new Map<string, number>();

  get({ topicId }: PartitionReader, partition: number, offset: number): number | undefined {
    return this.#offsets.size === 0
      ? undefined
      : this.#offsets.get(`${topicId} ${partition} ${offset}`);
  }

  add({ topicId }: PartitionReader, partition: number, offset: number, letter: number): void {
    this.#offsets.set(`${topicId} ${partition} ${offset}`, letter);
    if (this.#offsets.size > LETTERS_MAX) {
      this.#offsets.delete(this.#offsets.keys().next().value as string);
    }
  }
}
