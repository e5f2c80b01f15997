import type { Mistake } from "./bug.ts";

/** Mistakes between servers: bootstrap, joining, forwarding and reads. */
export const SERVER_BUGS: readonly Mistake[] = [
  {
    name: "two-clusters-from-one-bootstrap",
    file: "src/cluster/replica/bootstrap.ts",
    find: 'if (!isMeant || own.hasState || state.kind !== "idle") return { granted: false, state };',
    replace: "if (!isMeant || own.hasState) return { granted: false, state };",
    why: "a server agrees to a second cluster before the outcome of the first is known",
  },
  {
    name: "abort-of-what-was-decided",
    file: "src/cluster/replica/bootstrap.ts",
    find: '  if (state.kind === "committed") return "committed";\n',
    replace: "",
    why: "the proposer reports an existing cluster as aborted",
  },
  {
    name: "duplicate-after-failover",
    file: "src/cluster/replica/appends/append-rules.ts",
    find: 'if (known.kind === "duplicate") return',
    replace: 'if (known.kind === "duplicate" && known.batch.term === round.term) return',
    why: "a record that is repeated at a new leader is stored twice",
  },
  {
    name: "answer-before-commit",
    file: "src/cluster/replica/appends/appends.ts",
    find: "    this.#responses.commit(commitIndex);\n",
    replace: "    this.#responses.commit(this.#consensus.lastIndex);\n",
    why: "each commit acknowledges all appends, also uncommitted ones",
  },
  {
    name: "404-from-a-stale-follower",
    file: "src/server/service/consume.ts",
    find: "  if (offset >= log.highWatermark) await tails.all.topics.readBarrier(signal());\n",
    replace: "",
    why: "a lagging server reports that a record does not exist",
  },
  {
    name: "forwarded-twice",
    file: "src/cluster/replica/forward/sender.ts",
    find: "    void ask(leader, encodeForwardRequest({ term, timeoutMs, appends }), timeoutMs)\n",
    replace:
      "    const request = encodeForwardRequest({ term, timeoutMs, appends });\n    void ask(leader, request, timeoutMs)\n      .catch(() => ask(leader, request, timeoutMs))\n",
    why: "appends whose answer was lost are forwarded a second time",
  },
  {
    name: "stamp-lost-on-the-way",
    file: "src/cluster/replica/forward/sender.ts",
    find: "append = { kind, subject, expectedOffset, stamp, to, stream: undefined, body: body() };",
    replace:
      "append = { kind, subject, expectedOffset, stamp: stamp && undefined, to, stream: undefined, body: body() };",
    why: "a forwarded append loses the stamp of its producer",
  },
  {
    name: "broken-link-is-refusal",
    file: "src/cluster/transport/peers/calls.ts",
    find: 'this.#fail(call, "UNAVAILABLE", "the connection was lost");',
    replace: 'this.#fail(call, "UNAVAILABLE", "the connection was lost", true);',
    why: "appends that were sent before a connection broke are reported as not appended",
  },
  {
    name: "stream-goes-two-ways",
    file: "src/cluster/replica/forward/sender.ts",
    find: "    if (session.sent > 0) return otherWay();\n",
    replace: "",
    why: "a stream is forwarded to two leaders, and its records change order",
  },
  {
    name: "failed-stream-goes-on",
    file: "src/cluster/replica/forward/sender.ts",
    find: "    if (options.stream !== undefined) options.stream.failed ??= result.error;\n",
    replace: "",
    why: "a stream continues after a failed append",
  },
  {
    name: "promoted-before-caught-up",
    file: "src/cluster/replica/members.ts",
    find: "return matched !== undefined && matched >= this.#committedLately();",
    replace: "return matched !== undefined;",
    why: "a learner gets a vote before it has all committed entries",
  },
  {
    name: "two-votes-of-one-name",
    file: "src/cluster/replica/members.ts",
    find: '      ...old.map((namesake) => ({ kind: "remove", member: namesake }) as const),\n',
    replace: "",
    why: "a server with a new disk has two votes",
  },
  {
    name: "living-namesake-is-replaced",
    file: "src/cluster/replica/members.ts",
    find: "    const missedMs = this.missedMs(replicaId);",
    replace: "    const missedMs = this.silentMs(replicaId);",
    why: "a new leader treats live servers as gone because it has not heard from them yet",
  },
  {
    name: "held-up-leader-missed-all",
    file: "src/cluster/replica/consensus/absences.ts",
    find: "wasPaused ? this.#tickMs : gapMs;",
    replace: "gapMs;",
    why: "a leader that was paused treats live servers as gone",
  },
  {
    name: "removed-is-let-in-again",
    file: "src/agent/cluster/reconciler.ts",
    find: "this.#new.has(replicaId) && links.links.isOpen(replicaId),",
    replace: "replicaId > 0,",
    why: "a removed server joins again with its old id",
  },
  {
    name: "refused-is-asked-for-at-once",
    file: "src/agent/cluster/reconciler.ts",
    find: "if (!(await this.#do(step))) rejected.add(step.member.replicaId);",
    replace: "await this.#do(step);",
    why: "a leader retries a rejected join in an endless loop",
  },
];
