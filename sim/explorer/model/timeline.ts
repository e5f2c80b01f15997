import type { Content } from "./content.ts";

/** The contents that readers may see over time. While a change is running, there are several. */
export class Timeline {
  readonly #versions: (readonly Content[])[] = [];

  get current(): readonly Content[] {
    return this.#versions.at(-1) ?? [];
  }

  publish(contents: readonly Content[]): void {
    this.#versions.push(contents);
  }

  /** Returns a function that lists every content that was possible between the two calls. */
  watch(): () => Content[] {
    const from = this.#versions.length - 1;
    return () => this.#versions.slice(from).flat();
  }
}
