import assert from "node:assert/strict";
import { GROUPS_TOPIC, SORTED_LEVEL } from "../../../src/base/index.ts";
import { MemoryStore } from "../../../src/storage/archive/testing/memory-store.ts";
import { fillForJoin, planJoin, runOneTimeBackup } from "../../../src/storage/archive/index.ts";
import { ProducerTable } from "../../../src/cluster/replica/index.ts";
import { mergeHoldMsMax } from "../../../src/storage/log/limits.ts";
import {
  COMMON_OPERATIONS,
  DELETES,
  eraseInBackground,
  READS,
  reclaimInBackground,
  rest,
  REWRITES,
  ROLLS,
} from "../common-operations.ts";
import type { Operation } from "../driver.ts";
import { connect, packSourceOf } from "./archive.ts";
import { copyAll } from "./copies.ts";
import {
  compact,
  endTransaction,
  erase,
  expireBefore,
  fillSegment,
  LEDGER,
  nextOffsetOf,
  PRICES,
  produce,
} from "./entries.ts";
import { installMarker, installSparseSnapshot } from "./leader.ts";
import { sortInBackground } from "./recipes.ts";
import type { Replica } from "./replica.ts";

const APPENDS = /^write \d+\.log$/m;
const TRUNCATES = /^truncate \d+\.log$/m;

/** Runs a job of tiering, late enough to cancel a merge that owns its segment. */
function move({ machine: { clock } }: Replica, job: "evict" | "fetch"): Promise<void> {
  clock.skip(mergeHoldMsMax);
  return clock.step(`tiering.${job}`);
}

function uncommittedDamage({ log, commitIndex }: Replica): number | undefined {
  return log.repairs.damage.find(({ fromIndex }) => fromIndex > commitIndex)?.fromIndex;
}

export const REPLICA_OPERATIONS: Readonly<Record<string, Operation<Replica>>> = {
  ...COMMON_OPERATIONS,
  // The released `Log` can be closed during an append, a truncation or a deletion.
  "close-now": {
    run: (replica) => replica.close(["receiver", "repairer"]),
    evidence: /^close raft\.state$/m,
  },
  append: {
    async run(replica) {
      await replica.write(() => fillSegment(replica));
      await rest(replica);
    },
    evidence: ROLLS,
    covers: ["edit roll"],
  },
  truncate: {
    appliesTo: ({ log, commitIndex }) => log.lastIndex > commitIndex,
    run: (replica) =>
      replica.as("persister", async () => {
        const fromIndex = replica.commitIndex + 1;
        await replica.truncate(fromIndex, () => replica.log.truncation.removeFrom(fromIndex));
        // The new segment gets the name of the deleted one.
        fillSegment(replica);
        await replica.commit();
      }),
    evidence: TRUNCATES,
    covers: ["edit truncation"],
  },
  "give-up-tail": {
    appliesTo: (replica) => uncommittedDamage(replica) !== undefined,
    run(replica) {
      const giveUp = async (): Promise<void> => {
        const index = uncommittedDamage(replica);
        if (index !== undefined) {
          await replica.truncate(index, () => replica.log.truncation.giveUpFrom(index));
        }
      };
      return replica.as("repairer", () =>
        replica.as("persister", () => replica.as("trimmer", giveUp)),
      );
    },
    evidence: TRUNCATES,
    covers: ["edit truncation"],
  },
  marker: {
    appliesTo: ({ setup }) => setup.leader !== undefined,
    run: installMarker,
    covers: ["edit marker"],
    evidence: DELETES,
  },
  piece: {
    appliesTo: ({ setup }) => setup.leader?.piece !== undefined,
    run: installSparseSnapshot,
    covers: ["edit piece"],
    evidence: /^rename \S+piece to/m,
    mayReject: ["UNAVAILABLE"],
  },
  delete: { run: (replica) => replica.trim(), evidence: DELETES, covers: ["edit deletion"] },
  expire: {
    async run(replica) {
      await replica.as("persister", () => expireBefore(replica, 10));
      await replica.trim();
    },
    evidence: DELETES,
  },
  reclaim: {
    run: reclaimInBackground,
    evidence: /^rename \S+merge to \d+\.log$/m,
    covers: ["task merge", "edit merge"],
  },
  sort: {
    appliesTo: ({ log }) => log.control.featureLevel >= SORTED_LEVEL,
    run: sortInBackground,
    evidence: /log\.segment-sorted/,
  },
  erase: {
    async run(replica) {
      await replica.write(() => {
        erase(replica, GROUPS_TOPIC, 3);
        erase(replica, "default", 5);
        if (replica.topics.includes(PRICES)) erase(replica, PRICES, 0);
      });
      await eraseInBackground(replica);
    },
    evidence: REWRITES,
  },
  "erase-newest": {
    async run(replica) {
      await replica.write(() => {
        // The erasure of such a short value enlarges its segment.
        produce(replica, "rare", { value: "x" });
        erase(replica, "rare", nextOffsetOf(replica, "rare") - 1);
      });
      await rest(replica);
      await eraseInBackground(replica);
    },
    evidence: ROLLS,
  },
  repair: {
    appliesTo: ({ log, setup }) => log.repairs.damage.length > 0 && setup.isAlone !== true,
    run: (replica) => replica.repair(),
    evidence: REWRITES,
    mayReject: ["UNAVAILABLE"],
    covers: ["task repair", "edit repair"],
  },
  evict: {
    appliesTo: ({ log }) => log.tiering.evicts,
    run: (replica) => move(replica, "evict"),
    evidence: /log\.segment-evicted/,
    covers: ["task move", "edit move"],
  },
  fetch: {
    appliesTo: ({ log }) => log.tiering.hasArchive,
    run: (replica) => move(replica, "fetch"),
    evidence: /log\.segment-(fetched|salvaged)|to \d+\.kept/,
    covers: ["task move", "edit move"],
  },
  "give-up-records": {
    appliesTo: ({ damage }) => damage?.isPermanent === true,
    run: ({ log }) => log.tiering.giveUp(() => Promise.resolve(true)),
    evidence: /log\.records-given-up/,
    mayReject: ["UNAVAILABLE"],
  },
  join: {
    appliesTo: ({ log }) => log.lastIndex === 0,
    run: join,
    evidence: /to cold\.list/,
  },
  copy: {
    run: copyAll,
    evidence: READS,
    mayReject: ["OFFSET_OUT_OF_RANGE"],
  },
  backup: {
    appliesTo: ({ damage }) => damage === undefined,
    run({ log, machine }) {
      const { clock, random } = machine.ports;
      const output = connect(machine, new MemoryStore());
      return runOneTimeBackup({ source: packSourceOf(log), output, clock, random });
    },
    evidence: /^archive put head/m,
    mayReject: ["OFFSET_OUT_OF_RANGE", "UNAVAILABLE"],
  },
  "release-hold": {
    appliesTo: ({ heldIndex }) => heldIndex < Infinity,
    run(replica) {
      replica.hold(Infinity);
      return replica.trim();
    },
    evidence: DELETES,
  },
  compact: {
    appliesTo: ({ topics }) => topics.includes(PRICES),
    run: (replica) => replica.as("persister", () => compact(replica)),
    evidence: APPENDS,
  },
  commit: {
    appliesTo: ({ topics }) => topics.includes(LEDGER),
    run: (replica) => replica.write(() => endTransaction(replica, "commit")),
    evidence: APPENDS,
  },
  abort: {
    appliesTo: ({ topics }) => topics.includes(LEDGER),
    run: (replica) => replica.write(() => endTransaction(replica, "abort")),
    evidence: APPENDS,
  },
};

/** Fills an empty log with a cold segment for each pack. */
export function join(replica: Replica): Promise<void> {
  const { log, machine, setup } = replica;
  const { store, history } = setup.archive ?? assert.fail();
  const { clock, random } = machine.ports;
  const ports = { store: connect(machine, store), clock, random };
  return replica.as("persister", async () => {
    if (log.lastIndex > 0) return;
    const plan = (await planJoin(ports)) ?? assert.fail("the archive has too few packs");
    const { before } = plan.packs.at(-1) ?? assert.fail();
    await replica.install(history.upTo(before.index - 1), () =>
      fillForJoin({ ...ports, ...plan, log, newState: () => new ProducerTable() }),
    );
  });
}
