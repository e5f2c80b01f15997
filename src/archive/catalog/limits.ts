export * from "../limits.ts";

const MiB = 1024 * 1024;

/** `head`, with its newest rows and its pending erasures. */
export const headBytesMax: number = 4 * MiB;
/** The rows of a page. `head` has fewer. */
export const pageRowsMax = 4_096;
/** Pages or rows of tail objects that are requested at a time. */
export const catalogReadsMax = 16;
/** How often an archive is read again, because its writer has deleted an object meanwhile. */
export const viewAttemptsMax = 32;
/** How often a claim begins again, because `head` has changed meanwhile. */
export const claimAttemptsMax = 4;
/** The keys that a sweep deletes at a time. */
export const sweptKeysMax = 1_000;
/** A rebuilt `head` skips this many epochs: their writers may have stored nothing yet. */
export const rebuildEpochsSkipped = 1_000;
/** The time for which a command repeats a failed request. */
export const commandRetriesMsMax = 60_000;
