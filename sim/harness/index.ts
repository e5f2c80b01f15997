/**
 * # harness: the common parts of all simulated clusters
 *
 * A `Cluster` is a number of `Machine`s on one network. On each machine a process runs, crashes and
 * restarts from its disk. `Clients` append and read, and record the responses; the `Nemesis`
 * injects faults; a `Play` advances time and reports each event to the checkers. `runStorm` is one
 * run from the first fault to the final checks.
 *
 * `sim/core`, `sim/replica` and `sim/cluster` define what runs on the machines: the core of Raft
 * alone, a replica with its log, or a whole server.
 *
 * Invariant: the *fault limit*. Disks are lost or damaged at a minority of the voters only; the log
 * makes no promises beyond that.
 */
export { Clients, appendOutcome, type Guests, type Outcome } from "./clients.ts";
export { Cluster } from "./cluster.ts";
export { drain, recordsIn } from "./drain.ts";
export { logUpTo, Machine, type ServedLog, type Site, stateOf } from "./machine.ts";
export { Play } from "./play.ts";
export { Nemesis } from "./nemesis.ts";
export { restartAll } from "./restart-all.ts";
export { collectRejections, runStorm, worldOf } from "./storm.ts";
