/** Catching up from a leader that has merged or deleted the entries that a follower lacks. */
import assert from "node:assert/strict";
import { SPARSE_LEVEL } from "../../../src/base/index.ts";
import { ProducerTable } from "../../../src/cluster/replica/index.ts";
import { cursorOfMarker, isSkip, type PrefixMarker } from "../../../src/storage/log/index.ts";
import { Machine } from "../machine/machine.ts";
import {
  endTransaction,
  fillSegment,
  LEDGER,
  nextOffsetOf,
  produce,
  putLogStart,
  removeBefore,
} from "./entries.ts";
import type { Continuation } from "./history.ts";
import { Replica } from "./replica.ts";

/** Higher than any term that the follower reaches by itself. */
const LEADER_TERM = 9;
const PEER_SEGMENT_ENTRIES = 7;

/** Another replica with the same committed entries, and other segment boundaries. */
export async function peerOf({ history, commitIndex }: Replica): Promise<Replica> {
  const peer = await Replica.create(Machine.withEmptyDisk());
  peer.history = history.upTo(commitIndex);
  for (const { entry } of peer.history.steps) {
    peer.log.append(entry);
    if (entry.index % PEER_SEGMENT_ENTRIES === 0 || entry.index === commitIndex) {
      await peer.log.repairs.endSegment();
    }
  }
  await peer.commit();
  return peer;
}

/** Continues the committed entries of a follower on another machine. */
export async function continuationOf(follower: Replica): Promise<Continuation> {
  const leader = await peerOf(follower);
  const { log } = leader;
  leader.history.term = LEADER_TERM;
  const piece =
    log.control.featureLevel >= SPARSE_LEVEL ? await addSparseSegment(leader) : undefined;
  if (leader.topics.includes(LEDGER)) endTransaction(leader, "abort");
  fillSegment(leader);
  for (const topic of leader.topics) {
    if (topic !== "default") removeBefore(leader, topic, nextOffsetOf(leader, topic));
  }
  putLogStart(leader, {
    ...log.control.logStart,
    index: log.lastIndex + 1,
    offset: log.nextOffset,
  });
  await leader.commit();
  const marker = await log.entries.committed.stateAt(log.lastIndex + 1, new ProducerTable());
  await leader.close();
  return { history: leader.history, fromIndex: follower.commitIndex + 1, piece, marker };
}

async function addSparseSegment(leader: Replica): Promise<Continuation["piece"]> {
  const { log } = leader;
  const fromIndex = log.lastIndex + 1;
  await log.repairs.endSegment();
  for (let count = 0; count < 2; count++) {
    produce(leader, "busy", { bytes: 700 });
    produce(leader, "rare");
  }
  removeBefore(leader, "busy", nextOffsetOf(leader, "busy"));
  for (let count = 0; count < 2; count++) produce(leader, "default", { bytes: 2_000 });
  await leader.commit();
  await log.retention.reclaim.run();
  const marker = (await log.entries.markerAfter(fromIndex)) ?? assert.fail();
  const entries = await log.entries.read(fromIndex, {
    maxBytes: 100_000,
    toIndex: marker.firstIndex - 1,
  });
  assert.ok(entries.some(isSkip), "the leader has merged its segment");
  return { entries, marker };
}

export function installMarker(replica: Replica): Promise<void> {
  const { marker } = replica.setup.leader ?? assert.fail();
  return installUpTo(replica, marker, () => replica.log.truncation.reset(marker));
}

export function installSparseSnapshot(replica: Replica): Promise<void> {
  const { log, machine, setup } = replica;
  const { fromIndex, piece: sent } = setup.leader ?? assert.fail();
  const { entries, marker } = sent ?? assert.fail();
  return replica.as("receiver", async () => {
    if (replica.commitIndex >= fromIndex) return;
    const piece = await log.truncation.beginSparseSnapshot(fromIndex);
    try {
      await piece.write(
        await machine.request("peer", "piece", () => entries),
        cursorOfMarker(marker),
      );
      await piece.finish(marker);
      await installUpTo(replica, marker, () => log.truncation.installSparseSnapshot(piece));
    } finally {
      await piece.drop();
    }
  });
}

function installUpTo(
  replica: Replica,
  marker: PrefixMarker,
  work: () => Promise<void>,
): Promise<void> {
  const { history } = replica.setup.leader ?? assert.fail();
  const install = async (): Promise<void> => {
    const { commitIndex } = replica;
    // Raft ignores a marker that is behind the commit index, and no leader contradicts a committed entry.
    if (commitIndex >= marker.firstIndex - 1) return;
    if (replica.history.steps[commitIndex - 1] !== history.steps[commitIndex - 1]) return;
    await replica.install(history.upTo(marker.firstIndex - 1), work);
  };
  return replica.as("persister", () => replica.as("trimmer", install));
}
