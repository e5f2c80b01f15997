/** The figures of docs/recipes/second-region.md. Run it with `--workers 1` on an idle machine. */
import { randomBytes } from "node:crypto";

import { connect } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { untilArchived } from "../archive/lab.ts";
import { countNumbers, Regions } from "./regions.ts";

const RECORDS = 100_000;
const RECORD_BYTES = 1_000;

async function fill(address: string): Promise<void> {
  await using client = connect(address);
  await using producer = client.topic("history", { create: true }).producer();
  const bytes = randomBytes(RECORDS * RECORD_BYTES);
  for (let at = 0; at < bytes.length; at += RECORD_BYTES) {
    await producer.send({ value: bytes.subarray(at, at + RECORD_BYTES) });
  }
}

async function measure(): Promise<Figures> {
  await using regions = await Regions.open();
  await using first = await regions.startFirst();
  await fill(first.addresses.join(","));
  await untilArchived(first.addresses.join(","));
  const acknowledgedMs = await regions.loseFirst(first);

  const begunMs = performance.now();
  await using second = await regions.failOver();
  await using client = connect(await second.ready);
  await client.topic("history").produce({ value: "back" }, { expectedOffset: RECORDS });
  const backMs = performance.now() - begunMs;

  const lost = acknowledgedMs.slice(await countNumbers(await second.ready));
  return { backMs, lostMs: Math.max(...lost) - Math.min(...lost) };
}

function rangeOf(parts: readonly Figures[], name: string): string {
  const seconds = parts.map((figures) => (figures[name] ?? NaN) / 1_000);
  return `${Math.min(...seconds).toFixed(1)} to ${Math.max(...seconds).toFixed(1)} s`;
}

export const proof: Proof = {
  name: "second-region",
  title: "a cluster is lost just before an upload arrives, and a new server takes its archive over",
  parts: 2,
  run: measure,
  summary: (parts) =>
    `the appends of the last ${rangeOf(parts, "lostMs")} were lost; with ` +
    `${(RECORDS * RECORD_BYTES) / 1e6} MB, the first append was acknowledged ` +
    `${rangeOf(parts, "backMs")} after the start of the restore`,
};
