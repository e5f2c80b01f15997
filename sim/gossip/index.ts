/**
 * # gossip: clusters of members in one process, on a simulated network
 *
 * The real gossip core runs on a simulated network with a simulated clock: packets are lost,
 * delayed and blocked, TCP is slow where packets are lost, and processes are killed and paused. One
 * seed gives one run.
 *
 * Messages are not encoded: they are passed as objects, and only their size is computed.
 */
export { Cluster, SimulatedMember, startCluster } from "./cluster.ts";
export { type SimulatedCodec, simulatedCodec } from "./codec.ts";
export { measureCost, measureMistakes, measureSpeed } from "./measure.ts";
export type { Trouble } from "./measure.ts";
