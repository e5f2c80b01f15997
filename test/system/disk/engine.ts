/**
 * Appends to a log until it is killed, and writes the acknowledged records to stdout, which is a
 * file:
 *
 *     open <lowest offset> <next offset>
 *     ack <base offset> <first serial> <count>
 *     kept <next offset of the topic `kept`>
 *
 * The arguments are the directory, and JSON with `first` (serial number), `writers` (number),
 * `groups` (appends of each writer; default: unlimited), `segmentBytesMax`, `rewrites` (whether
 * records of a topic are removed all the time, so that segments are rewritten) and `commits`. Exits
 * with 74 if the disk failed.
 *
 * Uses the built package, and is compiled by `engine-program.ts`, because it is started thousands
 * of times.
 */
import { writeSync } from "node:fs";
import { argv, exit } from "node:process";
import { openLog } from "../../../src/clients/embedded/index.ts";
import type { EmbeddedLog } from "../../../src/clients/embedded/index.ts";
import { valueOf } from "./engine-value.ts";

interface Settings {
  readonly first: number;
  readonly writers: number;
  readonly groups?: number;
  readonly segmentBytesMax: number;
  readonly rewrites: boolean;
  /** Whether it commits its entries as a server does, so that they can be merged. */
  readonly commits: boolean;
}

const [directory = "", settings = ""] = argv.slice(2);
const {
  first,
  writers,
  groups = Infinity,
  segmentBytesMax,
  rewrites,
  commits,
} = JSON.parse(settings) as Settings;
const encoder = new TextEncoder();
let serial = first;

/** Written synchronously, so that no line is lost when the process is killed. */
function say(...words: readonly (string | number)[]): void {
  writeSync(1, `${words.join(" ")}\n`);
}

/** After each append, because no merge begins while readers see an entry that is not committed. */
function commit({ storage }: EmbeddedLog): void {
  if (commits) storage.setCommitIndex(storage.entries.syncedIndex);
}

async function write(log: EmbeddedLog): Promise<void> {
  for (let group = 0; group < groups; group++) {
    const from = serial;
    const count = 1 + (from % 3);
    serial += count;
    const records = Array.from({ length: count }, (_, i) => ({
      value: encoder.encode(valueOf(from + i)),
    }));
    const { baseOffset } = await log.append(records);
    commit(log);
    say("ack", baseOffset, from, count);
  }
}

/** Appends records to two topics, removes those of one, and rewrites or merges the segments without them. */
async function pass(log: EmbeddedLog, signal: AbortSignal): Promise<void> {
  const passing = log.topic("passing");
  const kept = log.topic("kept");
  while (!signal.aborted) {
    await passing.append(Array.from({ length: 9 }, () => ({ value: new Uint8Array(800) })));
    await kept.append([{ value: encoder.encode(valueOf(kept.nextOffset)) }]);
    say("kept", kept.nextOffset);
    await passing.truncateFront(passing.nextOffset);
    commit(log);
    await log.storage.retention.reclaim.run();
  }
}

/** Exits like a server after a disk error. */
async function open(): Promise<EmbeddedLog> {
  try {
    return await openLog(directory, {
      segmentBytesMax,
      freeBytesMin: 0,
      scrubBytesPerSecond: 0,
      onFailure: () => exit(74),
    });
  } catch (error) {
    if ((error as { readonly code?: string }).code !== "STORAGE_FAILED") throw error;
    return exit(74);
  }
}

const log = await open();
say("open", log.lowestOffset, log.nextOffset);
const written = new AbortController();
const passed = rewrites ? pass(log, written.signal) : undefined;
await Promise.all(Array.from({ length: writers }, () => write(log)));
written.abort();
await passed;
await log.close();
