import type { TestContext } from "node:test";
import { BackgroundLoop } from "../../src/base/index.ts";

/** Shortens the pause between retention passes. Call it before the servers start. */
export function hurryRetention(t: TestContext): void {
  const original = Reflect.get(BackgroundLoop.prototype, "start");
  t.mock.method(
    BackgroundLoop.prototype,
    "start",
    function hurried(this: BackgroundLoop, afterMs: number) {
      original.call(this, this.name === "replica.retention" ? Math.min(afterMs, 20) : afterMs);
    },
  );
}
