// One worker of the built package: `worker.mjs SETTINGS`, with the JSON of `WorkerSettings` (workers.ts).
// It is JavaScript so that a restart needs no compiler. `notes.ts` describes what it writes.
import { openSync, writeSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "proglog";

const { worker, address, notesFile, topic, group, outputs, batches, options } = JSON.parse(
  process.argv[2],
);
const file = openSync(notesFile, "a");
const note = (fields) => writeSync(file, `${JSON.stringify({ atMs: Date.now(), ...fields })}\n`);
let calls = 0;

async function handle(record) {
  if (record.topic !== topic) {
    record.produce(outputs, { value: JSON.stringify({ letter: record.offset }) });
    return;
  }
  const { key, number, workMs, fails } = record.json();
  const call = `${worker}/${calls++}`;
  note({ kind: "start", worker, call, key, number });
  record.signal.addEventListener("abort", () => note({ kind: "abort", worker, call }));
  // Also before a failure, which must append nothing.
  record.produce(outputs, { key, value: JSON.stringify({ key, number, call }) });
  // It ignores the signal, as a careless handler does.
  await sleep(workMs);
  const throws = fails === "always" || (fails === "once" && record.attempt === 1);
  note({ kind: throws ? "throw" : "return", worker, call });
  if (throws) throw new Error("a planned failure");
}

function confirm(record) {
  const { key, number, fails } = record.json();
  record.produce(batches, { key, value: JSON.stringify({ key, number }) });
  if (fails === "once" && record.attempt === 1) throw new Error("a planned failure");
}

async function confirmAll(records) {
  for (const record of records) confirm(record);
  await sleep(100);
}

function runBatches(closeSignal) {
  const common = { ...options, attempts: Infinity, onError: () => undefined };
  const limited = { ...common, ratePerSecond: 2_000, groupConcurrency: 2, closeSignal };
  return client.topic(topic).consumer(batches, limited).runBatch(confirmAll);
}

const client = connect(address);
const closing = new AbortController();
process.once("SIGTERM", () => closing.abort());
const consumer = client.topic(topic).consumer(group, { ...options, closeSignal: closing.signal });
const batching = runBatches(closing.signal);
await consumer.run(handle, {
  onError: (error) => process.stderr.write(`${new Date().toISOString()} ${error}\n`),
});
await batching;
await client.close();
