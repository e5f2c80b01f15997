import { warningsMax } from "../limits.ts";

/** Emits each distinct warning only once. */
export class Warnings {
  readonly #emit: (text: string) => void;
  readonly #emitted = new Set<string>();

  constructor(emit: (text: string) => void) {
    this.#emit = emit;
  }

  /** Emits the warning, unless one with the same `key` was already emitted. Pass `key` if the text can vary. */
  once(text: string, key: string = text): void {
    if (this.#emitted.size >= warningsMax || this.#emitted.has(key)) return;
    this.#emitted.add(key);
    this.#emit(text);
  }
}
