const KiB = 1024;
const MiB = 1024 * KiB;

/** The minimum and maximum backoff before a request to an object store is retried. */
export const storeBackoffMsMin = 100;
export const storeBackoffMsMax = 30_000;

/** The size of one file read. */
export const fileChunkBytes: number = MiB;
/** The size of one file write. */
export const fileWriteBytes: number = MiB;
/** The bytes that are hashed in one turn of the event loop. */
export const hashStepBytes: number = 256 * KiB;
/** A temporary upload file that has not changed for this long is deleted, because its writer is presumed dead. */
export const partialFileAgeMsMax: number = 60 * 60 * 1000;
/** The maximum number of attempts to read an object whose file keeps being replaced before it can be opened. */
export const replacedReadsMax = 16;

/** A request times out if no byte is sent or received for this long. */
export const requestIdleMsMax = 30_000;
/** The size of one socket write, kept small so that a slow upload still shows progress. */
export const uploadChunkBytes: number = 256 * KiB;
/** The keep-alive timeout, which is below the 20 s or so after which S3 closes an idle connection. */
export const connectionIdleMsMax = 15_000;
/** The maximum number of concurrent connections to one S3 endpoint. */
export const s3ConnectionsMax = 32;
/** The maximum size of an XML response from S3. It must fit a listing page: 1,000 keys of up to 1 KiB each. */
export const xmlBytesMax: number = 4 * MiB;
/** S3's limit for one `DeleteObjects`. */
export const deleteKeysMax = 1000;
/** The maximum length of a store's error text when a message quotes it. */
export const quotedCharsMax = 300;
/** After this many consecutive empty pages, a listing is assumed to be endless. */
export const emptyPagesMax = 10_000;
/** An upload larger than this waits for `100 Continue` before sending its body, for at most `continueWaitMs`. */
export const unaskedUploadBytesMax: number = MiB;
export const continueWaitMs = 1000;
/** The maximum number of cached signing keys. Each combination of day, region and secret has its own key. */
export const signingKeysMax = 8;
/** The maximum number of objects in a tar file. With packs of 128 MiB, this allows 128 TiB. */
export const tarObjectsMax: number = 2 ** 20;
/** Downloads yield to the event loop after delivering this many bytes in total. */
export const downloadTurnBytes: number = 128 * 1024;
