/** Negative delays, progress before blocking, and outputs with a job's own id. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import {
  CONTROL_METHODS,
  decodeScheduleRequest,
  decodeWorkRequest,
} from "../../src/api/codecs/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import type { Topic } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { RescheduleRequestSchema } from "../support/gen/cluster/v1/cluster_pb.ts";
import { ScheduleRequestSchema, WorkRequestSchema } from "../support/gen/log/v1/log_pb.ts";
import { succeeds } from "../support/server.ts";

const JOB = { value: "job" };
const HOUR_MS = 3_600_000;
const OPTIONS = { topics: ["jobs", "next"], clock: "manual", failOnError: true } as const;

for (const kind of ["node", "browser"] as const) {
  test(`${kind}: a negative delay means now`, async () => {
    await using server = await startTestServer(OPTIONS);
    const client = kind === "node" ? server.client() : browser.connect(server.httpUrl);
    const jobs = client.topic("jobs") as Topic;
    await jobs.produce(JOB, { delayMs: -40 });
    await jobs.produce(JOB, { id: "late", delayMs: HOUR_MS });
    assert.equal(await jobs.reschedule("late", { delayMs: -0.5 }), true);
    const runs: number[] = [];
    await using consumer = jobs.consumer("workers", { attempts: 1 });
    void consumer.run((record) => {
      if (runs.includes(record.offset)) record.produce("next", JOB, { delayMs: -1 });
      else record.postpone(-1);
      runs.push(record.offset);
    });
    await server.idle();
    assert.deepEqual(runs.toSorted(), [0, 0, 1, 1]);
    assert.equal((await server.records("next")).length, 2);
  });

  test(`${kind}: the server has a progress once the handler has awaited it`, async () => {
    await using server = await startTestServer(OPTIONS);
    const client = kind === "node" ? server.client() : browser.connect(server.httpUrl);
    const jobs = client.topic("jobs") as Topic;
    const job = await jobs.produce({ value: "1" });
    const seen: unknown[] = [];
    const topic = kind === "node" ? jobs.typed() : jobs;
    await topic.consumer("workers", { follow: false }).run(async (record) => {
      for (const page of [1, 2]) {
        await (record as { progress(value: unknown): unknown }).progress(page);
        seen.push((await jobs.jobState("workers", job)).progress);
      }
    });
    assert.deepEqual(seen, [1, 2]);
  });
}

test("HTTP and the command line take a negative delay", async () => {
  await using server = await startTestServer(OPTIONS);
  const jobs = server.client().topic("jobs");
  const post = async (path: string, body: object) => {
    const headers = { "content-type": "application/json" };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    const response = await fetch(`${server.httpUrl}/v1/${path}`, init);
    const text = await response.text();
    assert.equal(response.status, 200, text);
    return JSON.parse(text) as { leases: [{ lease: string }]; refused: unknown[] };
  };
  for (const id of ["http", "cli"]) await jobs.produce(JOB, { id, delayMs: HOUR_MS });
  await post("schedule?topic=jobs", { changes: [{ record: JOB, delay_ms: -40 }] });
  await post("topics/pending/reschedule?topic=jobs", { id: "http", delay_ms: -40 });
  const to = ["--delay", "-5s", "--address", server.address];
  await succeeds(["produce", "jobs", "--value", "job", ...to]);
  await succeeds(["topic", "reschedule", "jobs", "cli", ...to]);
  await server.idle();
  assert.equal((await server.records("jobs")).length, 4);

  const work = "work?topic=jobs&group=workers";
  const [{ lease }] = (await post(work, { worker: "w", max_leases: 1 })).leases;
  const results = [{ lease, offset: 0, outcome: "release", delay_ms: -40 }];
  assert.deepEqual((await post(work, { worker: "w", max_leases: 0, results })).refused, []);
});

test("gRPC reads the two's complement of a delay as 0", () => {
  const delayMs = BigInt.asUintN(64, -40n);
  const schedule = create(ScheduleRequestSchema, { changes: [{ delayMs }] });
  const { changes } = decodeScheduleRequest(toBinary(ScheduleRequestSchema, schedule));
  assert.equal(changes[0]?.delayMs, 0);

  const move = create(RescheduleRequestSchema, { log: "jobs", id: "a", delayMs });
  const moved = CONTROL_METHODS.Reschedule.decodeRequest(toBinary(RescheduleRequestSchema, move));
  assert.equal(moved.delayMs, 0);

  for (const [sent, read] of [
    [-40 >>> 0, 0],
    [30 * 24 * HOUR_MS, 30 * 24 * HOUR_MS],
  ] as const) {
    const work = create(WorkRequestSchema, {
      results: [{ lease: "a", outcome: 4, delayMs: sent }],
    });
    assert.equal(decodeWorkRequest(toBinary(WorkRequestSchema, work)).results[0]?.delayMs, read);
  }
});

test("a handler can add a job with its own id, without a warning", async () => {
  await using server = await startTestServer(OPTIONS);
  const jobs = server.client().topic("jobs");
  let runs = 0;
  void jobs.consumer("workers").run((record) => {
    runs += 1;
    record.produce("jobs", JOB, { jobId: record.jobId, delayMs: HOUR_MS });
  });
  await jobs.produce(JOB, { jobId: "a" });
  await server.idle();
  await server.advance(HOUR_MS);
  assert.equal(runs, 2);
});

test("work() rejects a start position instead of running the jobs before it", async () => {
  await using server = await startTestServer();
  const queue = await server.client().queue("mail");
  assert.throws(() => queue.work(() => undefined, { from: "end" } as never), {
    code: "INVALID_ARGUMENT",
    message: /cannot skip jobs with "from"/,
  });
});
