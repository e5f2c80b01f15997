/** Random requests, outcomes of entries, times and changes of the leader never break the rules. */
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { Lab, protocols } from "./testing/lab.ts";

const NAMES = ["a", "b"];
const PROTOCOLS = [protocols("range"), protocols("sticky", "range"), protocols("sticky")];

const kind = fc.constantFrom(
  ...(["join", "join", "join", "sync", "sync", "heartbeat", "commit", "leave"] as const),
  ...([
    "settle",
    "settle",
    "settle",
    "pass",
    "decide",
    "decide",
    "fail",
    "delete",
    "deleteOffsets",
    "changeLeader",
  ] as const),
);
const step = fc.record({ kind, a: fc.nat({ max: 7 }), b: fc.nat({ max: 7 }) });
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

function nameAt(at: number): string | null {
  return NAMES[at % NAMES.length] ?? null;
}

/** The name of a static member. */
function nameOf(memberId: string): string | null {
  return NAMES.find((name) => memberId.startsWith(`${name}-`)) ?? null;
}

/** Runs a program, and keeps what its clients have seen. */
class Program {
  readonly lab = new Lab(3_000);
  /** Member ids with their names, as the replies gave them. */
  readonly members: { id: string; instanceId: string | null }[] = [
    { id: "", instanceId: null },
    { id: "unknown", instanceId: null },
  ];
  readonly fenced = new Set<string>();
  /** The number of the leader's request, for each term and generation. */
  readonly assignments = new Map<string, number>();
  readonly syncs = new Map<number, { id: string; generation: number }>();
  #seen = 0;
  #term = 1;
  #generation = 0;

  run({ kind, a, b }: Step): void {
    const { lab } = this;
    lab.isSlow = true;
    const sender = this.members[(a * 8 + b) % this.members.length] ?? { id: "", instanceId: null };
    const generation = this.#generation - (b === 0 ? 1 : 0);
    const { instanceId } = sender;
    switch (kind) {
      case "join":
        // Static members restart often, so that some are replaced.
        this.#join(a > 4 ? { id: "", instanceId: nameAt(b) } : sender, a, b);
        return;
      case "sync": {
        const assignment = Uint8Array.of(lab.last % 256, lab.last >> 8);
        const assignments = this.members.map(({ id }) => ({ memberId: id, assignment }));
        const request = lab.sync(sender.id, generation, { instanceId, assignments });
        this.syncs.set(request, { id: sender.id, generation });
        return;
      }
      case "heartbeat": {
        const errorCode = lab.heartbeat(sender.id, generation, { instanceId });
        assert.ok(errorCode !== 0 || !this.fenced.has(sender.id), "a fenced member got 0");
        if (errorCode === 82) this.fenced.add(sender.id);
        return;
      }
      case "commit": {
        const offsets = [
          { topicId: 7, partition: a, offset: lab.last, leaderEpoch: 0, metadata: "" },
        ];
        lab.commit(sender.id, b > 4 ? -1 : generation, { instanceId, offsets });
        return;
      }
      case "settle":
        this.#settle();
        return;
      case "leave":
        lab.leave([[sender.id, instanceId]]);
        return;
      case "delete":
        lab.send({ kind: "delete" });
        return;
      case "deleteOffsets":
        lab.send({
          kind: "deleteOffsets",
          partitions: [{ topic: "stock", topicId: 7, partition: a }],
        });
        return;
      case "pass":
        lab.pass(a * 1_500);
        return;
      case "decide":
        lab.decide();
        return;
      case "fail":
        lab.decide(a > 2);
        return;
      case "changeLeader":
        if (a > 1) return;
        lab.changeLeader();
        this.#term += 1;
        // A replacement that was not committed is undone.
        this.fenced.clear();
    }
  }

  #join({ id, instanceId }: { id: string; instanceId: string | null }, a: number, b: number): void {
    this.lab.join({
      memberId: id,
      instanceId,
      version: 3 + (b % 7),
      protocols: PROTOCOLS[a % 3] ?? [],
    });
  }

  /** The last members behave as clients do, so that programs reach stable groups. */
  #settle(): void {
    const { lab } = this;
    if (this.members.length < 5) this.#await([lab.join({ version: 3 })]);
    const joins = this.members
      .slice(2)
      .slice(-3)
      .map(({ id, instanceId }) => {
        return lab.join({ memberId: id, instanceId, version: 9 });
      });
    this.#await(joins);
    for (const request of joins) {
      const reply = lab.replies.get(request);
      if (reply?.kind !== "join" || reply.errorCode !== 0) continue;
      const assignment = Uint8Array.of(lab.last % 256, lab.last >> 8);
      const assignments = this.members.map(({ id }) => ({ memberId: id, assignment }));
      const instanceId = nameOf(reply.memberId);
      const generation = reply.generationId;
      const sync = lab.sync(reply.memberId, generation, { instanceId, assignments });
      this.syncs.set(sync, { id: reply.memberId, generation });
    }
    lab.decide();
  }

  #await(requests: readonly number[]): void {
    for (let i = 0; i < 20 && requests.some((request) => this.lab.isWaiting(request)); i++) {
      this.lab.pass(500);
    }
    this.check();
  }

  /** Looks at new replies. */
  check(): void {
    const replies = [...this.lab.replies];
    for (const [request, reply] of replies.slice(this.#seen)) {
      if (reply.kind === "join" && (reply.errorCode === 0 || reply.errorCode === 79)) {
        this.#generation = Math.max(this.#generation, reply.generationId);
        const id = reply.memberId;
        if (!this.members.some((member) => member.id === id)) {
          this.members.push({ id, instanceId: nameOf(id) });
        }
      }
      // A group that is created again begins with the first generation.
      if (reply.kind === "delete" && reply.errorCode === 0) this.assignments.clear();
      if (reply.kind === "sync" && reply.errorCode === 0 && reply.assignment.length > 0) {
        const [low = 0, high = 0] = reply.assignment;
        const { generation } = this.syncs.get(request) ?? {};
        const key = `${this.#term}/${generation}`;
        const known = this.assignments.get(key) ?? low + high * 256;
        assert.equal(low + high * 256, known, `two assignments in ${key}`);
        this.assignments.set(key, known);
      }
    }
    this.#seen = replies.length;
    assert.ok(this.lab.groups.nextAtMs >= this.lab.nowMs, "a deadline was not handled");
    const { members = [], groupState = "Empty" } = this.lab.groups.describe("g") ?? {};
    // All members can leave while the first rebalance waits for others.
    if (groupState !== "PreparingRebalance") {
      assert.equal(members.length === 0, groupState === "Empty", groupState);
    }
  }

  end(): void {
    const { lab } = this;
    const { groups } = lab;
    lab.act(groups.deposed(lab.nowMs));
    assert.equal(lab.replies.size, lab.last, "each request has one reply");
    assert.deepEqual([groups.nextAtMs, groups.size, groups.heldBytes], [Infinity, 0, 0]);
    assert.equal(lab.table.encode().length, lab.table.bytes);
  }
}

test("random programs", () => {
  const steps = fc.array(step, { maxLength: 80, size: "max" });
  const property = fc.property(steps, (program) => {
    const run = new Program();
    for (const each of program) {
      run.run(each);
      run.check();
    }
    run.end();
  });
  fc.assert(property, { numRuns: 100 });
});
