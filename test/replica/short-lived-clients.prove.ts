import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { below, seededRandom, soleVoter, TRANSIENT_PRODUCER_NAME } from "../../src/base/index.ts";
import { ProducerTable, Replica } from "../../src/cluster/replica/index.ts";
import { FakeClock, fixtureOptions } from "../../src/cluster/replica/testing/harness.ts";
import { Writer } from "../../src/cluster/replica/testing/sharing.ts";
import { Log } from "../../src/storage/log/index.ts";
import { inFolder } from "../prove/folder.ts";
import { total } from "../prove/proof.ts";
import type { Proof } from "../prove/proof.ts";

const CLIENTS = 100_000;
const CLIENTS_PER_SECOND = 100;
const PARTITIONS = 50;
const SEGMENT_BYTES = 1_000_000;

/** The size of the first `.side` file after the clients, and of the first one an idle hour later. */
async function sideBytes(
  directory: string,
  clients: number,
): Promise<{ busy: number; idle: number }> {
  const clock = new FakeClock();
  const producers = new ProducerTable();
  await using log = await Log.open({
    directory,
    state: producers,
    fsync: false,
    segmentBytesMax: SEGMENT_BYTES,
    initial: { configuration: soleVoter({ replicaId: 7, name: "one" }), vote: 7 },
  });
  await using replica = await Replica.start({ ...fixtureOptions, log, producers, clock });
  const { appends } = replica;
  const nextSideBytes = async (): Promise<number> => {
    for (let count = 0; count < 2; count++) {
      await appends.append({ value: new Uint8Array(SEGMENT_BYTES) });
    }
    const names = readdirSync(directory).filter((name) => name.endsWith(".side"));
    return statSync(join(directory, names.sort().at(-1) ?? assert.fail())).size;
  };
  await appends.changeTopic({ kind: "create", name: "t", partitions: PARTITIONS });
  const random = seededRandom(1);
  for (let count = 0; count < clients; count += CLIENTS_PER_SECOND) {
    const runs = Array.from({ length: CLIENTS_PER_SECOND }, async () => {
      const writer = new Writer(replica, "", await appends.createProducer(TRANSIENT_PRODUCER_NAME));
      assert.equal(await writer.send(below(random, PARTITIONS)), "appended");
    });
    await Promise.all(runs);
    clock.advance(1_000);
  }
  const busy = await nextSideBytes();
  for (let second = 0; second < 3_600; second++) {
    clock.advance(1_000);
    await nextTurn();
    await log.sync();
  }
  return { busy, idle: await nextSideBytes() };
}

export const proof: Proof = {
  name: "short-lived-clients",
  title:
    "An hour after 100,000 short-lived clients, a new `.side` file is at most twice its size without them",
  parts: 1,
  isInProcess: true,
  async run() {
    const { idle: unused } = await inFolder((folder) => sideBytes(folder, 0));
    const { busy, idle } = await inFolder((folder) => sideBytes(folder, CLIENTS));
    assert.ok(idle <= 2 * unused, `${idle} bytes instead of ${unused}`);
    return { unused, busy, idle };
  },
  summary: (parts) =>
    `${total(parts, "busy")} bytes after the last client, ${total(parts, "idle")} an hour later, and ${total(parts, "unused")} without clients`,
};
