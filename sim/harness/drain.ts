import { decodeBatch, ProglogError } from "../../src/base/index.ts";
import type { Holding } from "../checkers/index.ts";
import type { ServedLog } from "./machine.ts";

const READ_BYTES = 64 * 1024;

/** A machine, and the log that it serves. */
export interface Drained {
  readonly replicaId: number;
  readonly served: Pick<ServedLog, "lowestOffset" | "highWatermark" | "read"> | undefined;
}

/**
 * Reads every log from its lowest offset to its high watermark. Damage that the read finds is
 * repaired from the other replicas, so the read is repeated after a `pause`. Logs may change
 * meanwhile: all are read again until they have the same bounds, or until they no longer change.
 */
export async function drain(
  machines: readonly Drained[],
  pause: () => Promise<void>,
): Promise<Holding[]> {
  let before = "";
  for (;;) {
    const holdings = await Promise.all(machines.map((machine) => readAll(machine, pause)));
    const read = holdings.map(({ from, values }) => `${from} to ${from + values.length}`);
    const held = machines.map(
      ({ served }) => `${served?.lowestOffset} to ${served?.highWatermark}`,
    );
    if (new Set([...read, ...held]).size === 1 || read.join() === before) return holdings;
    before = read.join();
    await pause();
  }
}

async function readAll(
  { served, replicaId }: Drained,
  pause: () => Promise<void>,
): Promise<Holding> {
  if (served === undefined) throw new Error(`replica ${replicaId} is not running`);
  const from = served.lowestOffset;
  const values: string[] = [];
  for (let next = from; next < served.highWatermark && served.lowestOffset <= next;) {
    const batches = await served.read(next, READ_BYTES).catch(async (error: unknown) => {
      if (!(error instanceof ProglogError)) throw error;
      if (served.lowestOffset > next) return [];
      if (error.code !== "UNAVAILABLE") {
        throw new Error(`replica ${replicaId} cannot be read at offset ${next}: ${error.message}`, {
          cause: error,
        });
      }
      await pause();
      return [];
    });
    for (const { offset, value } of recordsIn(batches, next)) {
      if (offset !== next) {
        throw new Error(`replica ${replicaId} returned offset ${offset} after ${next - 1}`);
      }
      values.push(value);
      next += 1;
    }
  }
  return { replica: replicaId, from, values };
}

export interface ReadRecord {
  readonly offset: number;
  readonly value: string;
}

/** The records of batches from an offset on. */
export function recordsIn(batches: readonly Uint8Array[], from: number): ReadRecord[] {
  return batches
    .flatMap((batch) => decodeBatch(batch))
    .filter(({ offset }) => offset >= from)
    .map(({ offset, value }) => ({ offset, value: new TextDecoder().decode(value ?? undefined) }));
}
