/** A rebuild without the last pack leaves a gap before the tail, and nothing can continue such an archive. */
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
 * Whether a rebuild has left out the last pack. False for an archive with an owner, which gets the missing entries from
 * the owner's log instead.
 */
export function lacksLastPack({ head, tail, damage }: ArchiveView): boolean {
  const isGap = damage !== undefined && damage.details["key"] === undefined;
  return head.owner === NO_OWNER && tail.length === 0 && isGap;
}

/** Fills the gap with a placeholder row in `head`, so that it is treated like any other missing pack. */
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
    // The real sizes are unknown. These values indicate that the pack may have had batches of topics.
    batchBytes: 1,
    defaultBytes: 0,
    sectionBytes: { side: 1, log: 1, index: 1, time: 1, parts: 0, copies: 0, after: 0, runs: 0 },
    sha256: new Uint8Array(SHA256_BYTES),
  };
  await catalog.update(({ packs }) => ({ packs: [...packs, row] }));
}
