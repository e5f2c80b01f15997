const KiB = 1024;
const MiB = 1024 * KiB;

/** Groups, partitions or stored entries that are processed in one turn of the event loop. */
export const groupElementsPerTurn = 1_000;
/** Quota usage is recomputed when the size of the groups has changed by this much. */
export const groupUsageStepBytes: number = 16 * KiB;
/** Entries about groups, after which the whole table is stored, beyond twice its size. */
export const groupTableEveryBytes: number = 1 * MiB;
/** The pause before a coordinator reads the groups again after a failed append. */
export const groupReloadPauseMs = 100;
/** The wait for the stored groups of consumers, before a Kafka client gets an error that it retries. */
export const consumersLoadWaitMs = 5_000;
/** The interval before a rejected group name is logged again, and how many names are logged per interval. */
export const groupRefusalLogEveryMs = 60_000;
export const groupRefusalsLoggedMax = 100;
/** The patterns whose matches are cached, and the topic names in all cached results. */
export const groupPatternsKeptMax = 1_000;
export const groupMatchesKeptMax = 500_000;
