/**
 * Handles an archive whose `head` was rebuilt without the last pack. That leaves a gap between the packs and the tail
 * objects, and no server can continue the archive while the gap is unaccounted for.
 */
import { commandPorts } from "../catalog/catalog.ts";
import { claim } from "../catalog/claim.ts";
import { NO_OWNER } from "../catalog/head.ts";
import type { ArchiveView } from "../catalog/view.ts";
import { SHA256_BYTES } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { readRow } from "../packs/stored.ts";
import { checkConditions } from "../stores/conditions.ts";
import type { ReadOptions } from "./reading.ts";

/**
 * Whether `head` was rebuilt without the last pack, leaving a gap before the tail objects. Always false if the archive
 * has an owner, because the owning cluster fills such a gap from its own log.
 */
export function lacksLastPack({ head, tail, damage }: ArchiveView): boolean {
  const isGap = damage !== undefined && damage.details["key"] === undefined;
  return head.owner === NO_OWNER && tail.length === 0 && isGap;
}

/**
 * Adds a placeholder pack to the catalog for the gap before the tail objects. No such object exists, so a restore
 * treats the gap like any other missing pack.
 */
export async function listLastPack(options: ReadOptions): Promise<void> {
  const ports = commandPorts(options);
  await checkConditions(ports.store, ports);
  const request = { kind: "continuous", owner: NO_OWNER, allowsGap: false } as const;
  const { catalog, chain } = await claim(ports, request);
  const last = catalog.packs.at(-1);
  const next = chain.objects[0];
  if (last === undefined || next === undefined || next.firstIndex <= last.after.index) return;
  const { before: after, featureLevel } = await ports.retry(() => readRow(ports, next));
  const row: Row = {
    ...last,
    epoch: catalog.head.epoch,
    serial: 0,
    before: last.after,
    after,
    logStartBefore: last.logStartAfter,
    featureLevel,
    requiredCommitIndex: 0,
    hasLost: false,
    erasureCount: 0,
    // The real sizes are unknown. Unequal values make `guessState` assume that the pack held batches of topics other
    // than `default`, so that their offsets are not reused.
    batchBytes: 1,
    defaultBytes: 0,
    sectionBytes: { side: 1, log: 1, index: 1, time: 1, parts: 0, copies: 0, after: 0, runs: 0 },
    sha256: new Uint8Array(SHA256_BYTES),
  };
  await catalog.update(({ packs }) => ({ packs: [...packs, row] }));
}
