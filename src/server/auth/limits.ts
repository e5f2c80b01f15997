const MiB = 1024 * 1024;

/** Iterations of PBKDF2 for new passwords, and those that are accepted. RFC 7677 requires 4,096. */
export const scramIterations = 16_384;
export const scramIterationsMin = 4_096;
export const scramIterationsMax = 1_000_000;
/** Passwords that are checked at the same time, and those that wait for it. Each takes about 10 ms. */
export const passwordChecksMax = 1;
export const passwordChecksWaitingMax = 1_000;
export const passwordBytesMax = 1_024;
/** The header `Authorization`, with the longest name and password in base64. */
export const authorizationCharsMax = 2_048;
/** Passwords whose result a connection of HTTP or gRPC keeps. It is closed if it sends more wrong ones. */
export const connectionPasswordsMax = 8;
/** A configuration file. A larger one is probably a wrong path. */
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

/** More certificates beside the leaf than any real chain has. Each costs signature checks. */
export const chainCertificatesMax = 8;

/** Topics whose decisions are kept for one caller. */
export const cachedDecisionTopicsMax = 1_000;
