/** The data of releases in `test/fixtures`, and what a server of this version must make of it. */
import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { connect } from "../../src/client/index.ts";
import type { Client } from "../../src/client/index.ts";
import { END_TXN, LIST_OFFSETS } from "../../src/kafka/messages/index.ts";
import { KafkaClient } from "./kafka-client.ts";
import { makeFolder } from "./program.ts";
import { root } from "./root.ts";
import { runCli } from "./server.ts";
import { valuesIn } from "./stored-state.ts";
import type { StoredFixture } from "./stored-state.ts";

const FIXTURES = join(root, "test", "fixtures");

/** The file `expected.json` of a release. */
export interface ReleaseFixture {
  readonly clean: StoredFixture;
  readonly killed: StoredFixture;
  /** What the release has answered after it restored its archive. */
  readonly restored?: unknown;
}

export function copyOf(t: TestContext, ...names: string[]): string {
  const copy = join(makeFolder(t), "copy");
  cpSync(join(FIXTURES, ...names), copy, { recursive: true });
  return copy;
}

export function expectedOf<Expected = ReleaseFixture>(fixture: string): Expected {
  return JSON.parse(readFileSync(join(FIXTURES, fixture, "expected.json"), "utf8")) as Expected;
}

/** Lets the wall clock continue where its server ended. Otherwise its transaction and its tombstone would expire. */
export function continueClock(t: TestContext, { endedAtMs }: StoredFixture): void {
  if (endedAtMs === undefined) return;
  const realNow = Date.now.bind(Date);
  const ageMs = realNow() - endedAtMs;
  t.mock.method(Date, "now", () => realNow() - ageMs);
}

/** Commits the transaction that the release has left open. */
export async function commitOpen(server: Agent, { open }: StoredFixture): Promise<void> {
  using kafka = await KafkaClient.open(server.kafkaAddress ?? "");
  const request = { ...(open ?? assert.fail()), committed: true };
  assert.equal((await kafka.ask(END_TXN, 2, request)).errorCode, 0);
}

/** Uses what `test/fixtures/make-features.ts` has stored, after the end of its open transaction. */
export async function continueFeatures(server: Agent, end: "committed" | "aborted"): Promise<void> {
  await using client = connect(server.rpcAddress);
  const open = end === "committed" ? ["open 1", "open 2"] : [];
  assert.deepEqual(await valuesIn(client, "payments"), ["commit 1", "commit 2", ...open, "behind"]);
  assert.deepEqual(await valuesIn(client, "prices"), ["7", "8", null, "10"]);
  await assertOffsetsByTime(client, server);

  const redrive = ["group", "redrive", "workers", "--topic", "jobs"];
  const { code, stderr } = await runCli([...redrive, "--address", server.rpcAddress]);
  assert.equal(code, 0, stderr);
  const handled: string[] = [];
  const consumer = client.topic("jobs").consumer("workers", { follow: false });
  await consumer.run((job) => void handled.push(job.text()));
  assert.deepEqual(handled.sort(), ["bad", "four", "three"]);
  assert.deepEqual((await valuesIn(client, "receipts")).sort(), ["one", "two"]);
}

async function assertOffsetsByTime(client: Client, server: Agent): Promise<void> {
  const events = client.topic("events");
  const times: number[] = [];
  for await (const { timestampMs } of events.records()) times.push(timestampMs);
  assert.notDeepEqual(times, [...times].sort());
  using kafka = await KafkaClient.open(server.kafkaAddress ?? "");
  for (const timestamp of times.flatMap((each) => [each - 1, each, each + 1])) {
    const topics = [{ name: "events", partitions: [{ partitionIndex: 0, timestamp }] }];
    const found = (await kafka.ask(LIST_OFFSETS, 7, { topics })).topics[0]?.partitions[0];
    const first = times.findIndex((each) => each >= timestamp);
    assert.equal(found?.offset, first, `at ${timestamp}`);
  }
}
