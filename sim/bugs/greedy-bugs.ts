import type { Mistake } from "./bug.ts";

/** Mistakes that let a greedy writer delay other clients or a new server. */
export const GREEDY_BUGS: readonly Mistake[] = [
  {
    name: "no-commit-window",
    file: "src/cluster/replica/turns/flow-control.ts",
    find: "const { roomBytes } = this.window;",
    replace: "const roomBytes = Infinity;",
    why: "the leader empties its queue into the log, where small appends wait behind a backfill",
  },
  {
    name: "one-queue-for-all",
    file: "src/cluster/replica/turns/turns.ts",
    find: "else this.#data.push(sender, proposal);",
    replace: 'else this.#data.push({ subject: "" }, proposal);',
    why: "the leader decides appends in their order of arrival",
  },
  {
    name: "turns-by-connection",
    file: "src/cluster/replica/turns/turns.ts",
    find: "else this.#data.push(sender, proposal);",
    replace: 'else this.#data.push({ ...sender, subject: "", clientId: "" }, proposal);',
    why: "a writer gets a larger share by opening more connections",
  },
  {
    name: "unpaced-join",
    file: "src/cluster/replica/turns/flow-control.ts",
    find: "const { creditBytes } = this.#deps.consensus.joinPace;",
    replace: "const creditBytes = Infinity;",
    why: "a new server never catches up with a backfill",
  },
  {
    name: "forwarded-with-a-backfill",
    file: "src/cluster/replica/forward/sender.ts",
    find: "return this.#pending.bytesOf(sender) > limits.quantumAppendBytesMax;",
    replace: "return false;",
    why: "a follower's small appends wait for the requests that forward a backfill",
  },
];
