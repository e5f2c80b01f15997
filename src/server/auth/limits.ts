const MiB = 1024 * 1024;

/** The PBKDF2 iteration count for new passwords, and the accepted range. RFC 7677 requires 4,096. */
export const scramIterations = 16_384;
export const scramIterationsMin = 4_096;
export const scramIterationsMax = 1_000_000;
/** Concurrent password checks, and checks that wait in the queue. Each takes about 10 ms. */
export const passwordChecksMax = 1;
export const passwordChecksWaitingMax = 1_000;
export const passwordBytesMax = 1_024;
/** The length of an `Authorization` header: enough for the longest name and password in base64. */
export const authorizationCharsMax = 2_048;
/** The password results that an HTTP or gRPC connection caches. A connection with more wrong passwords is closed. */
export const connectionPasswordsMax = 8;
/** The size of a configuration file. A larger file probably means that the path is wrong. */
export const configFileBytesMax: number = 1 * MiB;
/** A warning is logged for certificates that expire within this time. */
export const certificateEndsSoonMs = 2_592_000_000;
/** The interval of certificate and policy checks. A change takes effect after two checks. */
export const fileCheckIntervalMs = 250;
/** Lines of a policy. All are read and checked after each change. */
export const policyLinesMax = 10_000;
/** Lines that are evaluated to find out whether a client may use any topic. */
export const policyLinesTriedMax: number = 5 * policyLinesMax;
/** Cached decisions per version of a policy: two or three each for about 10,000 clients. */
export const policyDecisionsMax = 30_000;
/** Policy lines read or evaluated per event loop turn, which takes a few milliseconds at most. */
export const policyLinesPerTurn = 200;

/** A new certificate is valid from this time before it is issued, because the clock of a peer may be behind. */
export const certificateClockSkewMs = 300_000;

/** The certificates in a chain besides the leaf. No real chain has this many, and each costs signature checks. */
export const chainCertificatesMax = 8;

/** Topics whose decisions are kept for one caller. */
export const cachedDecisionTopicsMax = 1_000;
