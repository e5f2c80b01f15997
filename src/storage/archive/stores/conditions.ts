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

/** The beginning of the keys that `checkConditions` writes. A killed process can leave one. */
export const PROBE_PREFIX = "probe-";

export interface ConditionOptions extends CallOptions {
  readonly random?: Random | undefined;
  /** Repeats a request that fails with `UNAVAILABLE`. Default: no request is repeated. */
  readonly retry?: Retry | undefined;
}

/**
 * Throws `CONFIGURATION` if the store ignores a condition of `swap`, because two writers could then
 * both succeed. Also shows that the credentials can write and delete, and selects the
 * form of `If-Match` for later writes.
 *
 * R2 and others accept one write a second to a key. A check that restarted after each such rejection would never end,
 * so `retry` repeats single requests.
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
      // The condition also fails if an earlier attempt has taken effect.
      const object = await store.get(key, { signal });
      let stored: number | undefined;
      for await (const chunk of object?.chunks ?? []) stored ??= chunk[0];
      return stored === content ? object?.version : undefined;
    });
  };
  const unsafe = (what: string): ProglogError =>
    misconfigured(
      `${store.location} ${what}, so two writers could destroy the archive. ` +
        "Use a store with conditional writes, or a newer version of this one. " +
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
    // The form that succeeded must also fail with a stale ETag: a store may ignore a header that it cannot parse.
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
