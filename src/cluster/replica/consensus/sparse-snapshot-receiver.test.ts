import assert from "node:assert/strict";
import { test } from "node:test";
import { addTraffic, newLog, rigOf } from "../../../../test/log/sparse-rig.ts";
import { ENTRY_TYPE, silentObserver, systemClock } from "#base";
import type { Entry } from "#base";
import type { Raft, RaftEnvelope } from "#cluster/raft";
import { SparseSnapshotReceiver } from "./sparse-snapshot-receiver.ts";

test("a piece waits until the disk has replaced the entries of a deposed leader before it", async () => {
  const { log: leader } = await newLog();
  const { log } = await newLog();
  await addTraffic(rigOf(leader), 12);
  const entries: Entry[] = [];
  while (entries.length < leader.lastIndex) {
    entries.push(...(await leader.entries.read(entries.length + 1, { maxBytes: 1e6 })));
  }
  await leader.retention.reclaim.run();
  const shared = entries.filter(({ term }) => term === 1);
  const last = shared.at(-1) ?? assert.fail();
  const deposed = { ...last, type: ENTRY_TYPE.noop, payload: new Uint8Array() };
  for (const entry of shared) log.append(entry);
  for (let n = 1; n <= 5; n++) log.append({ ...deposed, index: last.index + n });
  await log.sync();
  // The core has three more committed entries, and the leader has no acknowledgement of them.
  const known = entries.slice(0, last.index + 3);
  const termAt = (index: number): number | undefined => known[index - 1]?.term;
  const core = { term: leader.lastTerm, commitIndex: known.length, termAt } as Raft;
  const data = (await leader.entries.markerAfter(last.index + 1)) ?? assert.fail();
  const end = { index: data.firstIndex - 1, term: data.previousTerm };
  const snapshot = { ...end, data, pieceAfter: { index: last.index, term: 1 } };
  const offer = { message: { kind: "installSnapshot", term: core.term, snapshot } } as RaftEnvelope;
  const isPassedOn = async (): Promise<boolean> => {
    let isStepped = false;
    const receiver = new SparseSnapshotReceiver({
      log,
      clock: systemClock,
      observer: silentObserver,
      core: () => core,
      fetch: (_, from, toIndex, maxBytes) => leader.entries.read(from, { maxBytes, toIndex }),
      step: () => (isStepped = true),
    });
    assert.ok(receiver.mustFetch(offer));
    receiver.take(offer);
    await receiver.close();
    return isStepped;
  };
  assert.equal(await isPassedOn(), false);
  await log.truncation.removeFrom(last.index + 1);
  for (const entry of known.slice(last.index)) log.append(entry);
  await log.sync();
  assert.equal(await isPassedOn(), true);
});
