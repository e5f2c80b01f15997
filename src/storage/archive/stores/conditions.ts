import {
  hasCode,
  misconfigured,
  type ProglogError,
  type Random,
  randomId,
  systemRandom,
} from "#base";
import type { CallOptions, EtagForm, ObjectStore, Retry } from "./object-store.ts";
import { NO_RETRY } from "./object-store.ts";

/** The key prefix of the test objects that `checkConditions` writes. A killed process can leave one behind. */
export const PROBE_PREFIX = "probe-";

export interface ConditionOptions extends CallOptions {
  readonly random?: Random | undefined;
  /** Repeats a request that fails with `UNAVAILABLE`. Default: no request is repeated. */
  readonly retry?: Retry | undefined;
}

/**
 * Tests the store's conditional writes. Throws `CONFIGURATION` if the store ignores the condition of a `swap`, because
 * two competing writers could then both succeed. The test also verifies that the credentials can write and delete, and
 * determines whether `If-Match` needs quoted or unquoted ETags.
 *
 * Cloudflare R2 and some other stores allow only one write per second to a key. Restarting the whole test after each
 * throttled write would never finish, so `retry` applies to individual requests.
 */
export async function checkConditions(
  store: ObjectStore,
  options: ConditionOptions = {},
): Promise<void> {
  const { signal, random = systemRandom, retry = NO_RETRY } = options;
  const key = `${PROBE_PREFIX}${randomId(random).toString(16)}`;
  let etagForm: EtagForm = "verbatim";
  const swap = (content: number, expected: string | undefined): Promise<string | undefined> => {
    let attempts = 0;
    return retry(async () => {
      attempts += 1;
      const version = await store.swap(key, Uint8Array.of(content), expected, { signal, etagForm });
      if (version !== undefined || attempts === 1) return version;
      // An earlier attempt may have succeeded although it returned an error, which makes this retry fail its condition.
      // Read the object to find out.
      const object = await store.get(key, { signal });
      let stored: number | undefined;
      for await (const chunk of object?.chunks ?? []) stored ??= chunk[0];
      return stored === content ? object?.version : undefined;
    });
  };
  const unsafe = (what: string): ProglogError =>
    misconfigured(
      `${store.location} ${what}, so two writers could destroy the archive. ` +
        "Upgrade the object store, or use one that supports conditional writes. " +
        "On Ceph, use an unversioned bucket: versioned buckets can ignore conditions",
    );
  // List first, because some servers create a missing bucket on the first write, which would hide a misspelt name.
  await retry(() => store.list(key, { signal })[Symbol.asyncIterator]().next());
  try {
    const first = await swap(1, undefined);
    if (first === undefined) throw unsafe("rejects If-None-Match for a new object");
    if ((await swap(2, undefined)) !== undefined) throw unsafe("ignores If-None-Match");
    if ((await swap(3, first)) === undefined) {
      etagForm = "unquoted";
      if ((await swap(3, first)) === undefined) throw unsafe("rejects a correct If-Match");
    }
    // The write may have succeeded only because the store ignores an `If-Match` header that it cannot parse. Check that
    // a stale ETag in the same format is rejected.
    if ((await swap(4, first)) !== undefined) throw unsafe("ignores If-Match");
  } catch (error) {
    // Skip the cleanup if the store is unreachable, because it would delay the error by another timeout.
    const isReachable = !hasCode(error, "UNAVAILABLE");
    if (isReachable) await store.delete([key], { signal }).catch(() => undefined);
    throw error;
  }
  store.setEtagForm?.(etagForm);
  await retry(() => store.delete([key], { signal }));
}
