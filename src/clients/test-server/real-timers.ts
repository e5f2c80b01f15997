/**
 * The runtime's own timers and clocks, even if a test runner has installed fake ones before this file is loaded.
 * `scripts/bundle.mjs` binds the global names to these, in the code of proglog and of its bundled dependencies. No
 * source imports this file.
 */
import { createRequire } from "node:module";
import { performance } from "node:perf_hooks";
import timers from "node:timers";
import promises from "node:timers/promises";
import type { TimerOptions } from "node:timers";
import { runInNewContext, runInThisContext } from "node:vm";

type Callback = (...args: unknown[]) => void;

/**
 * The global object outside Jest's sandbox. Jest's fake timers replace only the sandbox's copies of the globals, so
 * this object still has the originals.
 */
const outside = runInThisContext("globalThis") as typeof globalThis;

/**
 * Returns the original method, bound to `object`. The method is read from the prototype, because test spies are
 * installed on the object itself. Falls back to the object's own property, which is where Bun defines the method.
 */
function methodOf<T extends object, Name extends keyof T>(object: T, name: Name): T[Name] {
  const method = (Object.getPrototypeOf(object) as Partial<T>)[name] ?? object[name];
  return (method as Callback).bind(object) as T[Name];
}

/**
 * Test runners replace the functions of `node:timers/promises`, but the `scheduler` methods still call the originals.
 */
const wait = methodOf(promises.scheduler, "wait") as (
  ms: number,
  options?: TimerOptions,
) => Promise<void>;
const yieldTurn = methodOf(promises.scheduler, "yield");

/** Returns the original of a faked function, which `@sinonjs/fake-timers` (sinon, Jest, Vitest) keeps on its clock. */
function unfaked<T>(name: string, found: T): T {
  const { clock } = found as { readonly clock?: Readonly<Record<string, T | undefined>> };
  return clock?.[`_${name}`] ?? found;
}

function isNative(code: unknown): boolean {
  return Function.prototype.toString.call(code).includes("[native code]");
}

/** `setTimeout` of `node:timers/promises`. */
export async function delay<T>(ms = 1, value?: T, options?: TimerOptions): Promise<T | undefined> {
  await wait(ms, options);
  return value;
}

/** `setImmediate` of `node:timers/promises`. */
export async function nextTurn<T>(value?: T): Promise<T | undefined> {
  await yieldTurn();
  return value;
}

/** A timer built on `delay`, with the methods of Node's `Timeout`. */
class RebuiltTimer {
  readonly #callback: () => void;
  readonly #ms: number;
  readonly #repeats: boolean;
  #hasRef = true;
  #dueMs = 0;
  #waiting: AbortController | undefined;
  #isClosed = false;

  constructor(callback: () => void, ms: number, repeats: boolean) {
    this.#callback = callback;
    this.#ms = ms;
    this.#repeats = repeats;
    this.refresh();
  }

  hasRef(): boolean {
    return this.#hasRef;
  }

  ref(): this {
    return this.#setRef(true);
  }

  unref(): this {
    return this.#setRef(false);
  }

  refresh(): this {
    this.#dueMs = monotonicNow() + this.#ms;
    if (!this.#isClosed) this.#wait();
    return this;
  }

  close(): void {
    this.#isClosed = true;
    this.#stop();
  }

  #setRef(hasRef: boolean): this {
    const changes = hasRef !== this.#hasRef;
    this.#hasRef = hasRef;
    if (changes && this.#waiting !== undefined) this.#wait();
    return this;
  }

  #stop(): void {
    this.#waiting?.abort();
    this.#waiting = undefined;
  }

  #wait(): void {
    this.#stop();
    const { signal } = (this.#waiting = new AbortController());
    const leftMs = Math.max(1, Math.ceil(this.#dueMs - monotonicNow()));
    const due = (): void => {
      if (signal.aborted) return;
      this.#waiting = undefined;
      if (this.#repeats) this.refresh();
      this.#callback();
    };
    void delay(leftMs, undefined, { signal, ref: this.#hasRef }).then(due, () => undefined);
  }
}

function close(timer?: { close?(): void } | null): void {
  timer?.close?.();
}

/**
 * Timer functions that run in real time, reimplemented on Node's `scheduler` API. They are used if `node:test` has
 * mocked the built-in timers, because its mocks give no access to the original functions.
 */
const REBUILT = {
  setTimeout: (callback: Callback, ms = 1, ...args: unknown[]) =>
    new RebuiltTimer(() => callback(...args), ms, false),
  setInterval: (callback: Callback, ms = 1, ...args: unknown[]) =>
    new RebuiltTimer(() => callback(...args), ms, true),
  setImmediate: (callback: Callback, ...args: unknown[]) => {
    let isClosed = false;
    void nextTurn().then(() => (isClosed ? undefined : callback(...args)));
    const immediate = {
      close: () => void (isClosed = true),
      ref: () => immediate,
      unref: () => immediate,
    };
    return immediate as object;
  },
  clearTimeout: close,
  clearInterval: close,
  clearImmediate: close,
};

type Timers = Pick<typeof timers, `${"set" | "clear"}${"Timeout" | "Interval" | "Immediate"}`>;

function realTimer<Name extends keyof Timers>(name: Name): Timers[Name] {
  const found = unfaked(name, timers[name]);
  // The mocks of `node:test` are bound methods, so they look native. Bun's real timers are native too, but have the
  // expected names.
  const isMocked = isNative(found) && found.name !== name;
  return isMocked ? (REBUILT[name] as unknown as Timers[Name]) : found;
}

export const setTimeout: Timers["setTimeout"] = realTimer("setTimeout");
export const setInterval: Timers["setInterval"] = realTimer("setInterval");
export const setImmediate: Timers["setImmediate"] = realTimer("setImmediate");
export const clearTimeout: Timers["clearTimeout"] = realTimer("clearTimeout");
export const clearInterval: Timers["clearInterval"] = realTimer("clearInterval");
export const clearImmediate: Timers["clearImmediate"] = realTimer("clearImmediate");

export const nextTick: (callback: Callback, ...args: unknown[]) => void = unfaked(
  "nextTick",
  Reflect.get(outside.process, "nextTick"),
);
export const queueMicrotask: typeof outside.queueMicrotask = unfaked(
  "queueMicrotask",
  outside.queueMicrotask,
);

/** `performance.now`. */
export const monotonicNow: () => number = methodOf(performance, "now");

/**
 * Finds the real `Date` through an instance, because a fake `Date` returns instances of the real class or of a
 * subclass.
 */
function realDate(): DateConstructor {
  let prototype = Object.getPrototypeOf(new globalThis.Date(0)) as object;
  while (!Object.hasOwn(prototype, "getTime")) {
    prototype = Object.getPrototypeOf(prototype) as object;
  }
  return prototype.constructor as DateConstructor;
}

export const Date: DateConstructor = realDate();

/** The real `Date.now`. If a spy has replaced it, it is taken from a new VM context. */
export const now: () => number = isNative(Date.now)
  ? Date.now
  : (runInNewContext("Date.now") as () => number);

/**
 * Loads Node's socket modules with the real timers in place, because they capture the functions of `node:timers` on
 * first load. With fake timers, an HTTP/2 stream would never close.
 */
function loadSocketModules(): void {
  const real = {
    setTimeout,
    setInterval,
    setImmediate,
    clearTimeout,
    clearInterval,
    clearImmediate,
  };
  const names = Object.keys(real) as (keyof Timers)[];
  if (names.every((name) => timers[name] === real[name])) return;
  const fake = Object.fromEntries(names.map((name) => [name, timers[name]]));
  Object.assign(timers, real);
  try {
    const load = createRequire(process.execPath);
    for (const name of ["node:net", "node:tls", "node:http", "node:http2"]) load(name);
  } finally {
    Object.assign(timers, fake);
  }
}

loadSocketModules();
