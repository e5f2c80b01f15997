import { systemClock, systemRandom } from "../../base/index.ts";
import type { Clock, ProglogError, Random } from "../../base/index.ts";
import type { ObjectStore } from "../stores/object-store.ts";
import { retrying } from "../stores/retry.ts";
import type { CatalogPorts } from "./catalog.ts";
import * as limits from "./limits.ts";

/** What a command needs to read or change an archive. */
export interface CommandOptions {
  readonly store: ObjectStore;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called before each wait for a store or a server that does not answer. */
  readonly onRetry?: ((error: ProglogError, waitMs: number) => void) | undefined;
  /** Default: `commandRetriesMsMax`. */
  readonly giveUpAfterMs?: number | undefined;
}

export function commandPorts(options: CommandOptions): CatalogPorts {
  const { store, signal, onRetry, clock = systemClock, random = systemRandom } = options;
  const { giveUpAfterMs = limits.commandRetriesMsMax } = options;
  const retries = { clock, random, signal, onRetry, giveUpAfterMs };
  return { store, random, signal, retry: (step) => retrying(step, retries) };
}
