import { MemoryStore, storeDown } from "../../src/archive/testing/memory-store.ts";
import type { StoreRequest } from "../../src/archive/testing/memory-store.ts";
import { below, chance, type Random } from "../../src/base/index.ts";
import { exponential, type Process, type World } from "../world/index.ts";

/** A late or slow request takes at most this long. */
const LATE_MS_MAX = 4_000;
/** A client gives up a request without an answer after this time. */
const TIMEOUT_MS = 500;

/** The share of requests with each fault. */
export interface StoreFaults {
  readonly delayMsMean: number;
  /** 503 or 409: no effect. */
  readonly refused: number;
  /** The request has its effect, and the client gets an error. */
  readonly unanswered: number;
  /** The client gets an error, and the request has its effect afterwards. */
  readonly late: number;
  readonly slow: number;
}

export const NO_STORE_FAULTS: StoreFaults = {
  delayMsMean: 2,
  refused: 0,
  unanswered: 0,
  late: 0,
  slow: 0,
};

/** Requests that a script keeps on their way. */
export interface HeldRequests {
  readonly isEmpty: boolean;
  /** They arrive now, and no further ones are held. */
  release(): void;
}

/** The objects of one archive, and the way to them. A request outlives the process that sent it. */
export class Bucket {
  /** For the checkers: without delays and faults. */
  readonly direct: MemoryStore = new MemoryStore();
  faults: StoreFaults;
  /** Until this time, no request arrives. */
  downUntilMs = 0;
  /** Requests that have not arrived yet. */
  inFlight = 0;
  /** Called after a request that can take something from the archive. */
  onReplaced: () => void = () => undefined;
  readonly #world: World;
  readonly #random: Random;
  /** Returns whether it keeps the request, to `send` it later. */
  #hold: ((process: Process, request: StoreRequest, send: () => void) => boolean) | undefined;

  constructor(world: World, name: string, faults: StoreFaults) {
    this.#world = world;
    this.#random = world.random(name);
    this.faults = faults;
  }

  /** The store for the present life of a process. `onAnswer` is called after each answer. */
  clientOf(process: Process, onAnswer?: () => void): MemoryStore {
    const { life } = process;
    const store = new MemoryStore(this.direct.objects);
    store.pageKeysMax = 8;
    store.intercept = <T>(request: StoreRequest, carryOut: () => T) =>
      new Promise<T>((resolve, reject) => {
        if (life !== process.life) return;
        const answer = (ms: number, settle: () => void): void =>
          void this.#world.after(ms, () =>
            process.run(life, () => {
              settle();
              if (onAnswer !== undefined) process.clock.after(0, onAnswer);
            }),
          );
        const send = (): void => {
          const { arrivesMs, failsMs } = this.#fate();
          if (failsMs !== undefined) answer(failsMs, () => reject(storeDown()));
          if (arrivesMs === undefined) return;
          this.inFlight += 1;
          this.#world.after(arrivesMs, () => {
            const result = this.#arrive(request, carryOut);
            if (failsMs === undefined) answer(this.#delayMs(), () => resolve(result));
          });
        };
        if (this.#hold?.(process, request, send) !== true) send();
      });
    return store;
  }

  /** Holds the requests of a process that have this method, and a key with this prefix. */
  hold(of: Process, method: StoreRequest["method"], prefix: string): HeldRequests {
    const held: (() => void)[] = [];
    this.#hold = (process, request, send) => {
      const isMeant = process === of && request.method === method && request.key.startsWith(prefix);
      if (isMeant) held.push(send);
      return isMeant;
    };
    return {
      get isEmpty() {
        return held.length === 0;
      },
      release: () => {
        this.#hold = undefined;
        for (const send of held) send();
      },
    };
  }

  #arrive<T>({ method, key }: StoreRequest, carryOut: () => T): T {
    this.inFlight -= 1;
    const result = carryOut();
    if (method !== "get" && method !== "list") this.#world.note(`${method} ${key}`);
    if (method === "delete" || (method === "swap" && key === "head")) this.onReplaced();
    return result;
  }

  /** When a request has its effect, and when its client gets an error. */
  #fate(): { readonly arrivesMs?: number; readonly failsMs?: number } {
    const { refused, unanswered, late, slow } = this.faults;
    const random = this.#random;
    if (this.#world.nowMs < this.downUntilMs) return { failsMs: TIMEOUT_MS };
    const arrivesMs = this.#delayMs();
    if (chance(random, refused)) return { failsMs: arrivesMs };
    if (chance(random, unanswered)) return { arrivesMs, failsMs: arrivesMs + this.#delayMs() };
    if (chance(random, late)) return { arrivesMs: below(random, LATE_MS_MAX), failsMs: arrivesMs };
    return { arrivesMs: chance(random, slow) ? below(random, LATE_MS_MAX) : arrivesMs };
  }

  #delayMs(): number {
    return 1 + exponential(this.#random, this.faults.delayMsMean);
  }
}
