import { setTimeout as sleep } from "node:timers/promises";
import { Child } from "../../processes/child.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import type { AgentServer } from "../../support/servers.ts";
import {
  Bucket,
  BUCKET_NOTE,
  fill,
  tieringOf,
  untilArchived,
  withoutSeaweed,
} from "../archive/bucket.ts";
import { measure } from "./measure.ts";
import type { Round, Work } from "./measure.ts";

const SEGMENT_BYTES = 8 * 2 ** 20;
const LOCAL_BYTES = 8 * SEGMENT_BYTES;
/** Over twice what a server keeps of its downloads, so that each pass downloads all of it again. */
const COLD_RECORDS = 128_000;
const RECORD_BYTES = 1_000;
/** The part of the bytes that the server must have downloaded. */
const COLD_SHARE_MIN = 0.95;
const LOOK_MS = 100;

async function run(context: RowContext): Promise<RowResult[]> {
  const missing = withoutSeaweed("append p99 during a cold replay");
  if (missing !== undefined) return missing;
  await using bucket = await Bucket.start();
  const passes = context.quick ? 2 : 8;
  return await measure(context, {
    name: "a cold replay",
    note: `another process reads ${COLD_RECORDS} cold records of 1,000 B ${passes} times, from segments of 8 MiB; ${BUCKET_NOTE}`,
    rounds: { appends: 2, alone: 2 },
    begin: (round) => begin(round, bucket, passes),
  });
}

async function begin(round: Round, bucket: Bucket, passes: number): Promise<Work> {
  const server = await round.startServer({
    archive: bucket.location(round.name),
    segmentBytes: SEGMENT_BYTES,
    localBytes: LOCAL_BYTES,
  });
  await fill(server.address, COLD_RECORDS * RECORD_BYTES + LOCAL_BYTES, "cold");
  await untilArchived(server.address);
  while ((await tieringOf(server)).localBytes > LOCAL_BYTES) await sleep(LOOK_MS);
  const reader = await Child.start("replay-process", [server.address, "cold"]);
  await reader.call("read", [0, 1]);
  await round.beforeWork(server);
  const replayed = replay(server, reader, passes);
  const state = { hasEnded: false };
  // `doneBytes` reports a failure.
  replayed.finally(() => (state.hasEnded = true)).catch(() => undefined);
  return { server, doneBytes: async () => (state.hasEnded ? await replayed : undefined) };
}

/** Returns the bytes that the reader got. */
async function replay(server: AgentServer, child: Child, passes: number): Promise<number> {
  await using reader = child;
  const before = await tieringOf(server);
  let bytes = 0;
  for (let pass = 0; pass < passes; pass++) {
    bytes += (await reader.call("read", [0, COLD_RECORDS])) as number;
  }
  const fetchedBytes = (await tieringOf(server)).fetchedBytes - before.fetchedBytes;
  if (fetchedBytes < COLD_SHARE_MIN * bytes) {
    throw new Error(
      `the server downloaded only ${fetchedBytes} of the ${bytes} bytes of the replay`,
    );
  }
  return bytes;
}

export const row: Row = { run };
