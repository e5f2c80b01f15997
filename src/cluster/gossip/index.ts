/**
 * # cluster/gossip: cluster membership and failure detection
 *
 * The lower half is SWIM with Lifeguard, compatible with memberlist: probing, suspicion,
 * refutation. The upper half is Serf: joins, leaves (as opposed to failures), tags, events,
 * queries.
 *
 * This folder is a deterministic state machine with no clock or sockets: `step` handles a packet
 * or the end of a stream, `tick` advances the time, and `ready` returns packets, streams and
 * events. The random source, the codec and the regular expression compiler are parameters.
 */
export type { Codec, Matcher } from "./options.ts";
export { Gossip, type GossipStatus } from "./gossip.ts";
export type * from "./message.ts";
export { type Clocks, type GossipOptions, type QueryOptions, VERSIONS } from "./options.ts";
export { keyQueryName } from "./serf.ts";
export { type Profile, PROFILES } from "./timing-profile.ts";
export type * from "./ready.ts";
