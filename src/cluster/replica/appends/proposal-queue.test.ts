import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import type { AppendStream } from "#base";
import { ProposalQueue } from "./proposal-queue.ts";
import { type Content, Proposal } from "./proposals.ts";

const MiB = 2 ** 20;
const TO = { topic: "orders", partition: 0 };
const BATCH = { kind: "batch", batch: new Uint8Array() };
const DEPOSED = new ProglogError("NOT_LEADER", "deposed");

class Leader {
  readonly queue = new ProposalQueue();
  readonly failed: Proposal[] = [];

  proposal(content: object = BATCH, stream?: AppendStream): Proposal {
    const options = { origin: { subject: "", deadlineMs: undefined }, to: TO, stream };
    const fail = (): void => void this.failed.push(proposal);
    const proposal = new Proposal(content as Content, MiB, options, () => undefined, fail);
    return proposal;
  }

  propose(content?: object, stream?: AppendStream): Proposal {
    const proposal = this.proposal(content, stream);
    this.queue.push(proposal);
    return proposal;
  }

  /** Dequeues the proposals of one round, and sets aside those that are held up. */
  round(): Proposal[] {
    const { queue } = this;
    const taken: Proposal[] = [];
    queue.beginRound({ bytes: Infinity, smallBytes: Infinity });
    for (let head = queue.peek(); head !== undefined; head = queue.peek()) {
      if (queue.isHeldUp(head)) queue.setAside();
      else taken.push(queue.shift());
    }
    queue.endRound(0);
    return taken;
  }
}

const ENDS = {
  result: (queue: ProposalQueue, proposal: Proposal) => queue.settle(proposal),
  error: (queue: ProposalQueue, proposal: Proposal) => queue.fail(proposal, DEPOSED),
};

for (const [response, end] of Object.entries(ENDS)) {
  test(`a proposal counts as pending until its ${response}`, () => {
    const leader = new Leader();
    const { queue } = leader;
    const next = leader.proposal();
    const pending = [leader.propose({ kind: "topic", request: { kind: "delete", name: "old" } })];
    while (queue.hasCapacityFor(next) && pending.length < 10_000) pending.push(leader.propose());
    leader.round();
    const counts = () => [queue.pendingCount, queue.hasCapacityFor(next), queue.isChanging("old")];
    assert.deepEqual(counts(), [pending.length, false, true]);
    for (const proposal of pending) end(queue, proposal);
    assert.deepEqual(counts(), [0, true, false]);
  });
}

test("the end of a hold restores its proposals in order, and holds up no later one", () => {
  const leader = new Leader();
  const stream: AppendStream = {};
  const resume = leader.queue.hold({ ...TO, except: {} });
  const proposals = [leader.propose(BATCH, stream), leader.propose(BATCH, stream)];
  assert.deepEqual(leader.round(), []);
  resume();
  proposals.push(leader.propose(BATCH, stream));
  assert.deepEqual(
    leader.round().map((each) => proposals.indexOf(each)),
    [0, 1, 2],
  );
});

test("`failAll` also fails the proposals that were set aside, and they do not return", () => {
  const leader = new Leader();
  const resume = leader.queue.hold({ ...TO, except: {} });
  leader.propose();
  assert.deepEqual(leader.round(), []);
  leader.propose();
  leader.queue.failAll(DEPOSED);
  resume();
  assert.deepEqual(
    [leader.failed.length, leader.queue.pendingCount, [...leader.queue]],
    [2, 0, []],
  );
});
