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
 * The leader that applied an auto-leave joint configuration proposes leaving it (thesis 4.3). If the
 * proposal fails because of a leadership transfer, the next applied entry triggers it again, on
 * this leader or the next.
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
