import type { StoredObject, StoreThreads } from "../../src/storage/archive/index.ts";
import { MemoryStore, storeDown } from "../../src/storage/archive/testing/memory-store.ts";
import type { StoreRequest } from "../../src/storage/archive/testing/memory-store.ts";
import { below, chance, type Random } from "../../src/base/index.ts";
import type { SilentFailures } from "../checkers/index.ts";
import { exponential, hashText, type Process, type World } from "../world/index.ts";

/** A late or slow request takes at most this long. */
const LATE_MS_MAX = 4_000;
/** A client gives up a request without an answer after this time. */
const TIMEOUT_MS = 500;
/** All requests count as one step, because a retry can have another key. */
const STEP = "reach the store";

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
  /** A download ends with an error after some of its bytes. */
  readonly cut: number;
  /** Whether listings have an order that is not that of the keys. */
  readonly isUnordered: boolean;
}

export const NO_STORE_FAULTS: StoreFaults = {
  delayMsMean: 2,
  refused: 0,
  unanswered: 0,
  late: 0,
  slow: 0,
  cut: 0,
  isUnordered: false,
};

/** Requests that a script keeps on their way. */
export interface HeldRequests {
  readonly isEmpty: boolean;
  /** They arrive now, and no further ones are held. */
  release(): void;
}

/** One process's connection to a bucket. It cuts downloads, and measures what the process asks for. */
export class Client extends MemoryStore {
  /** The bytes that the process has got of each object. */
  readonly downloadedBytes: Map<string, number> = new Map();
  /** The longest time in which each request for one key has failed. */
  longestFailureMs = 0;
  /** How many bytes of a download arrive. */
  arrivingBytes: (sizeBytes: number) => number = (sizeBytes) => sizeBytes;
  threads: StoreThreads | undefined;
  /** Set for a background task, which has no caller to return an error to. */
  steps: SilentFailures | undefined;
  readonly #failingSinceMs = new Map<string, number>();

  override async get(
    ...[key, options]: Parameters<MemoryStore["get"]>
  ): Promise<StoredObject | undefined> {
    const whole = await super.get(key, options);
    if (whole === undefined) return undefined;
    return {
      sizeBytes: whole.sizeBytes,
      get version() {
        return whole.version;
      },
      chunks: this.#download(key, whole),
    };
  }

  answered({ key }: StoreRequest): void {
    this.#failingSinceMs.delete(key);
    this.steps?.succeeded(STEP);
  }

  failed({ key }: StoreRequest, nowMs: number): void {
    const sinceMs = this.#failingSinceMs.get(key) ?? nowMs;
    this.#failingSinceMs.set(key, sinceMs);
    this.longestFailureMs = Math.max(this.longestFailureMs, nowMs - sinceMs);
    this.steps?.failed(STEP, nowMs);
  }

  async *#download(key: string, { chunks }: StoredObject): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      const part = chunk.subarray(0, this.arrivingBytes(chunk.length));
      this.downloadedBytes.set(key, (this.downloadedBytes.get(key) ?? 0) + part.length);
      yield part;
      if (part.length < chunk.length) throw storeDown();
    }
  }
}

/** The objects of one archive, and the way to them. A request outlives the process that sent it. */
export class Bucket {
  /** For the checkers: without delays and faults. */
  readonly direct: MemoryStore;
  faults: StoreFaults;
  /** Until this time, no request arrives. */
  downUntilMs = 0;
  /** Requests that have not arrived yet. */
  inFlight = 0;
  /** Called after a request that can take something from the archive. */
  onReplaced: () => void = () => undefined;
  readonly #world: World;
  readonly #random: Random;
  /** Each returns whether it keeps the request, to `send` it later. */
  readonly #holds = new Set<
    (process: Process, request: StoreRequest, send: () => void) => boolean
  >();

  constructor(
    world: World,
    name: string,
    faults: StoreFaults,
    direct: MemoryStore = new MemoryStore(),
  ) {
    this.direct = direct;
    this.#world = world;
    this.#random = world.random(name);
    this.faults = faults;
  }

  /** The store for the present life of a process. `onAnswer` is called after each answer. */
  clientOf(process: Process, onAnswer?: () => void): Client {
    const { life } = process;
    const store = new Client(this.direct.objects);
    store.pageKeysMax = 8;
    if (this.faults.isUnordered) store.sortKeyOf = (key) => `${hashText(key) % 997} ${key}`;
    store.arrivingBytes = (sizeBytes) =>
      sizeBytes > 1 && chance(this.#random, this.faults.cut)
        ? 1 + below(this.#random, sizeBytes - 1)
        : sizeBytes;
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
          if (failsMs === undefined) {
            store.answered(request);
          } else {
            store.failed(request, this.#world.nowMs + failsMs);
            answer(failsMs, () => reject(storeDown()));
          }
          if (arrivesMs === undefined) return;
          this.inFlight += 1;
          this.#world.after(arrivesMs, () => {
            const result = this.#arrive(request, carryOut);
            if (failsMs === undefined) answer(this.#delayMs(), () => resolve(result));
          });
        };
        if (![...this.#holds].some((holds) => holds(process, request, send))) send();
      });
    return store;
  }

  /** Holds the requests of a process that have this method, and a key with this prefix. */
  hold(of: Process, method: StoreRequest["method"], prefix: string): HeldRequests {
    const held: (() => void)[] = [];
    const holds = (process: Process, request: StoreRequest, send: () => void): boolean => {
      const isMeant = process === of && request.method === method && request.key.startsWith(prefix);
      if (isMeant) held.push(send);
      return isMeant;
    };
    this.#holds.add(holds);
    return {
      get isEmpty() {
        return held.length === 0;
      },
      release: () => {
        this.#holds.delete(holds);
        for (const send of held.splice(0)) send();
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
