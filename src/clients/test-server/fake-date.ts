/** Implements the `fakeDate` option. */
import { misconfigured, systemClock } from "#base";

const IS_FOLLOWING = Symbol.for("proglog.fakeDate");

/**
 * Matches the source files in which Kafka clients measure timeouts with `Date.now()`. Calls from these files get the
 * original time, because a clock jump would time out the fetch that a consumer always has in flight. kafkajs would then
 * drop its connection, and @platformatic/kafka would fetch twice. Record timestamps are set in other files, so they
 * still use the fake time.
 */
const CLIENT_TIMEOUTS =
  /\/(kafkajs\/src\/(network|consumer|cluster)\/|@platformatic\/kafka\/dist\/clients\/(base|consumer)\/)/;

const realNow = Date.now;
let isInstalled = false;

/**
 * The current time, unaffected by the `fakeDate` option. While that option is not active, a test's own mock of
 * `Date.now` does affect the result.
 */
export function unfakedNow(): number {
  return isInstalled ? realNow() : systemClock.now();
}

/** Makes the global `Date` follow a clock. Returns a function that restores the original. */
export function installFakeDate(serverNow: () => number): () => void {
  const OriginalDate = globalThis.Date;
  if (Reflect.get(OriginalDate, IS_FOLLOWING) === true) {
    throw misconfigured(
      'another test server is already faking Date: close that server first, or remove "fakeDate"',
    );
  }
  // Modules and fake timers may keep the fake class after it is uninstalled, so it must then fall back to the original
  // time.
  let isFollowing = true;
  const currentMs = (): number => (isFollowing ? serverNow() : OriginalDate.now());
  const now = (): number =>
    CLIENT_TIMEOUTS.test(callerOf(now)) ? OriginalDate.now() : currentMs();
  // Not a subclass, because existing dates must pass `instanceof`, and `Date()` must work without `new`.
  function FakeDate(...args: unknown[]): unknown {
    const target = new.target as typeof FakeDate | undefined;
    if (target === undefined) return new OriginalDate(currentMs()).toString();
    return Reflect.construct(OriginalDate, args.length === 0 ? [currentMs()] : args, target);
  }
  Object.defineProperties(FakeDate, {
    name: { value: "Date" },
    prototype: { value: OriginalDate.prototype },
    [IS_FOLLOWING]: { get: () => isFollowing },
  });
  const Fake = Object.assign(FakeDate, {
    now,
    parse: OriginalDate.parse,
    UTC: OriginalDate.UTC,
  }) as unknown as DateConstructor;
  globalThis.Date = Fake;
  isInstalled = true;
  return () => {
    if (isFollowing) isInstalled = false;
    isFollowing = false;
    if (globalThis.Date === Fake) globalThis.Date = OriginalDate;
  };
}

/**
 * Returns the file name of a function's caller. It captures a single raw frame, to bypass the source maps of test
 * runners.
 */
function callerOf(called: () => unknown): string {
  const saved = {
    stackTraceLimit: Error.stackTraceLimit,
    prepareStackTrace: Reflect.get(Error, "prepareStackTrace"),
  };
  Error.stackTraceLimit = 1;
  Error.prepareStackTrace = (_, [frame]) => frame?.getFileName() ?? "";
  try {
    const trace = { stack: "" };
    Error.captureStackTrace(trace, called);
    return trace.stack.replaceAll("\\", "/");
  } finally {
    Object.assign(Error, saved);
  }
}
