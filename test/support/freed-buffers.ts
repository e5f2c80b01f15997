import type { TestContext } from "node:test";

/**
 * The sizes of the buffers that `freeBuffer` frees until the test ends. Their views become empty, also on
 * Node 20, which has no `transfer`.
 */
export function watchFreedBuffers(t: TestContext): number[] {
  const sizes: number[] = [];
  const { prototype } = ArrayBuffer;
  const original = Object.getOwnPropertyDescriptor(prototype, "transfer");
  Object.defineProperty(prototype, "transfer", {
    configurable: true,
    value(this: ArrayBuffer): ArrayBuffer {
      sizes.push(this.byteLength);
      return structuredClone(this, { transfer: [this] });
    },
  });
  t.after(() => {
    if (original === undefined) Reflect.deleteProperty(prototype, "transfer");
    else Object.defineProperty(prototype, "transfer", original);
  });
  return sizes;
}
