/** Updates the core after the driver has applied entries. */
import { ENTRY_TYPE } from "#base";
import type { Core } from "../core.ts";
import type { Entry } from "../entry.ts";
import { encodeConfigurationEntry } from "../members/configuration-entry.ts";
import { proposeAsLeader } from "../proposals.ts";
import { bytesOf } from "./raft-log.ts";
import type { Snapshot } from "./storage.ts";

export function appliedEntries(core: Core, entries: readonly Entry[]): void {
  const last = entries.at(-1);
  if (last === undefined) return;
  const bytes = bytesOf(entries);
  appliedTo(core, last.index, bytes);
  if (core.role.name === "leader") {
    core.role.uncommittedBytes = Math.max(0, core.role.uncommittedBytes - bytes);
  }
}

export function appliedSnapshot(core: Core, snapshot: Snapshot): void {
  core.log.unstable.stableSnapshotTo(snapshot.index);
  appliedTo(core, snapshot.index, 0);
}

/**
 * Advances the applied index. Once a leader has applied a joint configuration with `autoLeave`, it also proposes the
 * change that ends joint consensus (thesis 4.3). A leadership transfer can make that proposal fail. This leader or its
 * successor then retries when it applies another entry.
 */
function appliedTo(core: Core, index: number, bytes: number): void {
  core.log.appliedTo(Math.max(index, core.log.applied), bytes);
  const { role } = core;
  if (role.name !== "leader" || !core.membership.configuration.autoLeave) return;
  if (core.log.applied < role.pendingConfigurationIndex) return;
  const payload = encodeConfigurationEntry({ version: 2, transition: "auto", operations: [] });
  const leave = core.withoutRecords(ENTRY_TYPE.configuration, payload);
  const { kind } = proposeAsLeader(core, role, [leave]);
  if (kind === "appended") core.emit({ kind: "leavingJointConfiguration" });
}
