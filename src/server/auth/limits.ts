const MiB = 1024 * 1024;

/** The PBKDF2 iteration count for new passwords, and the accepted range. RFC 7677 requires 4,096. */
export const scramIterations = 16_384;
export const scramIterationsMin = 4_096;
export const scramIterationsMax = 1_000_000;
/** How many password checks may run concurrently, and how many may be queued. One check takes about 10 ms. */
export const passwordChecksMax = 1;
export const passwordChecksWaitingMax = 1_000;
export const passwordBytesMax = 1_024;
/** The maximum length of an `Authorization` header: enough for the longest name and password in base64. */
export const authorizationCharsMax = 2_048;
/**
 * The maximum number of password results cached per HTTP or gRPC connection. A connection that tries more wrong
 * passwords than this is closed.
 */
export const connectionPasswordsMax = 8;
/** The maximum size of a configuration file. A larger file probably means that the path is wrong. */
export const configFileBytesMax: number = 1 * MiB;
/** A warning is logged for certificates that expire within this time. */
export const certificateEndsSoonMs = 2_592_000_000;
/** How often certificate and policy files are checked for changes. A change takes effect after two checks. */
export const fileCheckIntervalMs = 250;
/** The maximum number of lines in a policy, all of which are parsed and validated after each change. */
export const policyLinesMax = 10_000;
/** When searching for any topic that a client may access, give up after evaluating this many policy lines. */
export const policyLinesTriedMax: number = 5 * policyLinesMax;
/** The size of a policy's decision cache. It is enough for about 10,000 clients with two or three decisions each. */
export const policyDecisionsMax = 30_000;
/** How many policy lines to parse or evaluate per event loop turn. This many lines take a few milliseconds at most. */
export const policyLinesPerTurn = 200;

/** New certificates are backdated by this much, because a peer's clock may be behind. */
export const certificateClockSkewMs = 300_000;

/**
 * The maximum number of certificates in a chain, excluding the leaf. Real chains are shorter, and each certificate
 * costs signature checks.
 */
export const chainCertificatesMax = 8;

/** The maximum number of topics whose access decisions are cached for one caller. */
export const cachedDecisionTopicsMax = 1_000;

/** The maximum length of a token. It leaves half of the limit for HTTP headers to the other headers. */
export const tokenCharsMax = 16_384;
/** A token is accepted this long before its `nbf` and after its `exp`, because clocks differ. */
export const tokenClockToleranceMs = 10_000;
/** The maximum length of a principal. Forwarded calls store the length in one byte. */
export const principalCharsMax = 255;
/** How many signature checks may run concurrently. They use threads of libuv's pool, which the log needs too. */
export const tokenChecksMax = 1;
/**
 * How many tokens may wait in each queue: for a signature check, for a refresh of the keys, and for the result of an
 * identical token. `waitingTokenBytes` of the memory plan limits their size.
 */
export const tokenChecksWaitingMax = 1_000;
/** How many different tokens of one HTTP or gRPC connection may wait for a check. */
export const connectionTokenChecksMax = 32;
/** How many verified tokens are cached. Each takes less than 1 KiB, whatever its length. */
export const cachedTokensMax = 2_048;
/** How many rejected tokens are logged in each interval. */
export const tokenRejectionsLoggedMax = 10;
export const tokenRejectionsIntervalMs = 10_000;

/** How many keys of a set are tried for one token, if the token or the keys have no key id. */
export const tokenKeysTriedMax = 100;
/** The interval at which keys are fetched from the provider. A withdrawn key keeps working for up to this long. */
export const keysRefreshMs = 60_000;
/** The minimum pause between two fetches of the keys, after a failure or for an unknown key id. */
export const keysRefreshMsMin = 3_000;
/** The time limit for one fetch of the keys, including the discovery document. */
export const keysFetchTimeoutMs = 10_000;
/** How long a token with an unknown key id waits for the next fetch. This is shorter than the login timeout. */
export const keysWaitMsMax = 4_500;
/** How long new keys wait for the disk before they take effect, so that a hanging disk cannot block a withdrawal. */
export const keysStoreWaitMsMax = 5_000;
/** The pause after a failure to store the keys. */
export const keysStoreRetryMs = 3_000;
