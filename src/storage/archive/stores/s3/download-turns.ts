import { setImmediate as nextTurn } from "node:timers/promises";
import * as limits from "../limits.ts";

/**
 * Limits what all downloads together pass on in one turn of the event loop. Node reads up to 2 MiB from each
 * socket at once, and an append needs several turns, so it would wait for the checksums of many megabytes.
 */
export class DownloadTurns {
  #bytes = 0;
  #next: Promise<unknown> | undefined;

  /** Resolves in the order of the calls. */
  async take(bytes: number): Promise<void> {
    while (this.#bytes >= limits.downloadTurnBytes) {
      await (this.#next ??= nextTurn().then(() => {
        this.#bytes = 0;
        this.#next = undefined;
      }));
    }
    this.#bytes += bytes;
  }
}
