import { ProglogError, type Random, randomId, systemRandom } from "../../base/index.ts";
import type { CallOptions, ObjectStore } from "./object-store.ts";

/** The beginning of the keys that `checkConditions` writes. A killed process can leave one. */
export const PROBE_PREFIX = "probe-";

/**
 * Throws `CONFIGURATION` if the store ignores a condition of `swap`, because two writers could then
 * both succeed. Also shows that the credentials can write and delete. It may be repeated after
 * `UNAVAILABLE`: each call has a key of its own.
 */
export async function checkConditions(
  store: ObjectStore,
  options: CallOptions & { readonly random?: Random | undefined } = {},
): Promise<void> {
  const key = `${PROBE_PREFIX}${randomId(options.random ?? systemRandom).toString(16)}`;
  const { signal } = options;
  const swap = (content: number, expected: string | undefined): Promise<string | undefined> =>
    store.swap(key, Uint8Array.of(content), expected, { signal });
  const unsafe = (what: string): ProglogError =>
    new ProglogError(
      "CONFIGURATION",
      `${store.location} ${what}, so two writers could destroy the archive. ` +
        "Use a store with conditional writes, or a newer version of this one",
    );
  // Some servers create a missing bucket at the first write, so a misspelt name would succeed.
  await store.list(key, { signal })[Symbol.asyncIterator]().next();
  try {
    const first = await swap(1, undefined);
    if (first === undefined) throw unsafe("rejects If-None-Match for a new object");
    if ((await swap(2, undefined)) !== undefined) throw unsafe("ignores If-None-Match");
    if ((await swap(3, first)) === undefined) throw unsafe("rejects a correct If-Match");
    if ((await swap(4, first)) !== undefined) throw unsafe("ignores If-Match");
  } catch (error) {
    // A store that does not answer would delay the error by another timeout.
    const isReachable = !(error instanceof ProglogError) || error.code !== "UNAVAILABLE";
    if (isReachable) await store.delete([key], { signal }).catch(() => undefined);
    throw error;
  }
  await store.delete([key], { signal });
}
