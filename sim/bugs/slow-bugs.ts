import type { Mistake } from "./bug.ts";

/** Mistakes that turn slow disks or a half broken network into an outage. */
export const SLOW_BUGS: readonly Mistake[] = [
  {
    name: "fixed-election-timeout",
    file: "src/cluster/replica/consensus/core-options.ts",
    find: "adaptiveTimeout: true,",
    replace: "adaptiveTimeout: false,",
    why: "no election ends in time while the disks or the network are slow",
  },
  {
    name: "resigns-among-slow-disks",
    file: "src/cluster/raft/leader.ts",
    find: "isStorageBehind(core, role)",
    replace: "core.storageStalled",
    why: "each leader resigns for its slow disk, although the other disks are as slow",
  },
  {
    name: "stalled-leader-stays",
    file: "src/cluster/raft/leader.ts",
    find: "isCommitStalled(core, role) || isCutOff(core, role)",
    replace: "false",
    why: "a leader stays although its heartbeats arrive and its entries do not",
  },
  {
    name: "cut-off-leader-stays",
    file: "src/cluster/raft/leader.ts",
    find: " || isCutOff(core, role)",
    replace: "",
    why: "a leader stays although no large append reaches it",
  },
  {
    name: "muted-leader-stays",
    file: "src/cluster/transport/peers/link.ts",
    find: "this.#channels.control.hasOutlived(silentMs)",
    replace: "false",
    why: "after one slow write, a leader whose entries do not arrive stays for a minute",
  },
  {
    name: "impatient-bootstrap",
    file: "src/agent/cluster/bootstrapper.ts",
    find: "? limits.bootstrapGrantTimeoutMs",
    replace: "? limits.bootstrapCallTimeoutMs",
    why: "servers with slow disks never form a cluster",
  },
];
