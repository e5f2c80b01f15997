/** Opens data directories of the releases since 0.2.0 with the current code. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startAgent } from "../../src/agent/index.ts";
import { CONSUMERS_TOPIC } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { HEARTBEAT, SYNC_GROUP } from "../../src/protocols/kafka/messages/index.ts";
import { offsetOf } from "../kafka/raw-producer.ts";
import { fixturesSince } from "../fixtures/recorded.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { sparseSegmentsIn } from "../fixtures/level-6.ts";
import { sortedSegmentsIn } from "../fixtures/level-7.ts";
import {
  commitOpen,
  continueClock,
  continueFeatures,
  copyOf,
  expectedOf,
  MERGED,
  mergeSegments,
  TIERED,
} from "../fixtures/releases.ts";
import { runCli } from "../support/server.ts";
import { produceStamped, storedState, withoutJobState } from "../support/stored-state.ts";
import type { StoredFixture } from "../support/stored-state.ts";

const OUT_OF_ORDER_SEQUENCE_NUMBER = 45;
/** Each directory, and whether its segments are merged first. */
const VARIANTS = [
  ["clean", false],
  ["killed", false],
  ["tiered", false],
  ["killed", true],
  ["tiered", true],
] as const;

/** A topic in the result of `storedState`. */
interface StoredTopic {
  readonly name: string;
  readonly settings: Record<string, string>;
  readonly partitions: { readonly records: [offset: number, timestampMs: number][] }[];
}

/** Members keep their generation and their partitions, without a rebalance. */
async function continueMembers(kafka: KafkaClient, { members }: StoredFixture): Promise<void> {
  assert.equal(members.length, 2);
  for (const { assignment, ...member } of members) {
    assert.equal((await kafka.ask(HEARTBEAT, 3, member)).errorCode, 0);
    const synced = await kafka.ask(SYNC_GROUP, 3, { ...member, assignments: [] });
    assert.equal(Buffer.from(synced.assignment).toString("base64"), assignment);
  }
}

/** A repeated batch gets its old offset, a gap is rejected, and the next batch is stored. */
async function continueProducers(kafka: KafkaClient, { batches }: StoredFixture): Promise<void> {
  assert.equal(batches.length, 6);
  for (const batch of batches) {
    assert.deepEqual(await produceStamped(kafka, batch), {
      errorCode: 0,
      baseOffset: batch.offset,
    });
    const after = (records: number) => {
      const stamp = { ...batch.stamp, sequence: batch.stamp.sequence + records };
      return produceStamped(kafka, { ...batch, stamp });
    };
    assert.equal((await after(batch.values.length)).errorCode, 0);
    assert.equal((await after(3 * batch.values.length)).errorCode, OUT_OF_ORDER_SEQUENCE_NUMBER);
  }
}

test("the directories of release-0.5.0 have local and cold sparse segments", (t) => {
  for (const name of ["clean", "killed", "tiered"]) {
    const sparse = sparseSegmentsIn(copyOf(t, "release-0.5.0", name));
    assert.ok(
      sparse.some(({ isCold }) => isCold === (name === "tiered")),
      name,
    );
  }
});

for (const release of fixturesSince("0.7.0")) {
  test(`the first segment of ${release} is sorted, and cold in the tiered directory`, (t) => {
    assert.deepEqual(sortedSegmentsIn(copyOf(t, release, "killed")), [1]);
    assert.deepEqual(sortedSegmentsIn(copyOf(t, release, "tiered")), []);
  });
}

test("the directories of release-0.7.0 have kept jobs, and the outcomes of deleted ones", () => {
  const { killed, tiered = assert.fail() } = expectedOf("release-0.7.0");
  for (const { state, level7, endedAtMs = 0 } of [killed, tiered]) {
    const { topics } = state as { topics: StoredTopic[] };
    const topic = (name: string) => topics.find((each) => each.name === name) ?? assert.fail(name);
    const { settings, partitions } = topic("exports");
    assert.equal(settings["retention.unfinished"], "keep");
    const expiredMs = endedAtMs - Number(settings["retention.ms"]);
    const expired = partitions[0]?.records.filter(([, timestampMs]) => timestampMs < expiredMs);
    assert.deepEqual(
      expired?.map(([offset]) => offset),
      [3, 4],
    );
    assert.deepEqual(
      (level7 as { state: string }[]).map((job) => job.state),
      ["finished", "dead", "finished", "waiting", "waiting"],
    );
    assert.match(JSON.stringify(topic(CONSUMERS_TOPIC)), /\["outcomes",/);
  }
});

test("the directories of release-0.8.0 have jobs with receipts", () => {
  const { killed, tiered } = expectedOf("release-0.8.0");
  assert.ok(killed.level8?.["lost"]?.receipt);
  assert.deepEqual(tiered?.level8, killed.level8);
});

for (const release of fixturesSince("0.2.0")) {
  const fixtures = expectedOf(release);
  for (const [name, isMerged] of VARIANTS) {
    const expected = fixtures[name];
    if (expected === undefined) continue;
    const title = `${release}, ${name}${isMerged ? ", merged" : ""}`;
    test(`${title}: topics and groups are whole, and clients continue`, async (t) => {
      const setClock = continueClock(t, expected);
      const dataDir = copyOf(t, release, name);
      const listen = { rpcPort: 0, bindAddr: "127.0.0.1:0", kafkaPort: "auto" } as const;
      const tiering = name === "tiered" && {
        ...TIERED,
        archive: copyOf(t, release, "tiered-archive"),
      };
      const sizes = { ...MERGED, localBytes: tiering ? 8 * MERGED.segmentBytes : 0 };
      const settings = { dataDir, ...listen, ...tiering, ...(isMerged && sizes) };
      if (isMerged) {
        await using merging = await startAgent(settings);
        await mergeSegments(merging);
      }
      const verified = await runCli(["log", "verify", dataDir]);
      assert.equal(verified.code, 0, verified.stdout + verified.stderr);

      await using server = await startAgent(settings);
      const { rpcAddress, kafkaAddress = "" } = server;
      assert.deepEqual(
        await storedState(rpcAddress, kafkaAddress),
        withoutJobState(expected.state),
      );
      // The result of a merge is local.
      if (!isMerged) {
        assert.equal(
          server.replica.log.tiering.status.fetches > 0,
          name === "tiered",
          "cold records were read",
        );
      }
      await using client = connect(rpcAddress);
      assert.ok((await client.reclaimStatus()).reclaimedBytes > 0, "segments were rewritten");
      using kafka = await KafkaClient.open(kafkaAddress);
      await continueMembers(kafka, expected);
      await continueProducers(kafka, expected);
      assert.equal((await server.commitLog.createProducer("importer")).epoch, 1);

      if (expected.open !== undefined) {
        await commitOpen(server, expected);
        assert.equal(await offsetOf(kafka, "cashiers", true, "payments"), 3);
      }

      const continued = await storedState(rpcAddress, kafkaAddress);
      await client.close();
      await server.close();
      await using again = await startAgent(settings);
      assert.deepEqual(await storedState(again.rpcAddress, again.kafkaAddress ?? ""), continued);
      if (expected.open !== undefined) {
        await continueFeatures(again, "committed", expected, setClock);
      }
    });
  }
}
