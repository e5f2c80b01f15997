/**
 * # world: time, randomness and the network of a simulated run
 *
 * One seed gives one run. `World` keeps virtual time, which advances only to scheduled events;
 * `Network` carries messages unreliably; a `Swarm` is the mixture of faults that a run selects at
 * random. A `Process` has several lives, and can be paused.
 *
 * Invariants: nothing here uses the machine's clock or random numbers; events of the same moment
 * run in the order in which they were scheduled; the hash of the transcript covers every noted
 * event.
 */
export { Bandwidth } from "./bandwidth.ts";
export { Links, Network, type NetworkOptions } from "./network.ts";
export { Process } from "./process.ts";
export { drawSwarm, QUIET, type Swarm } from "./swarm.ts";
export { hashText } from "./transcript.ts";
export { Turn } from "./turn.ts";
export { exponential, World } from "./world.ts";
export { HANDLER_FAILURE } from "./handler-failure.ts";
