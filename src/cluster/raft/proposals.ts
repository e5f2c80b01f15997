/** Validates proposals and appends them to the leader's log. */
import { ENTRY_TYPE, withFields } from "#base";
import type { Core } from "./core.ts";
import type { ConfigurationChange, NewEntry } from "./entry.ts";
import type { RejectionReason } from "./event.ts";
import { bytesOf } from "./log/raft-log.ts";
import {
  decodeConfigurationEntry,
  encodeConfigurationEntry,
} from "./members/configuration-entry.ts";
import { changeConfiguration, isJoint, leavesJoint } from "./members/configuration.ts";
import { broadcastAppend } from "./replication.ts";
import type { ProposeResult } from "./result.ts";
import type { LeaderState } from "./role.ts";

const NOTHING = new Uint8Array(0);

/**
 * Appends all proposals or none. An invalid configuration change is replaced by a no-op entry, and
 * the result has the reason.
 */
export function proposeAsLeader(
  core: Core,
  role: LeaderState,
  proposals: readonly NewEntry[],
): ProposeResult {
  // A removed leader still replicates, but accepts no new proposals.
  if (!core.membership.has(core.id)) return { kind: "refused", reason: "notMember" };
  if (role.transferTarget !== 0) return { kind: "refused", reason: "transferring" };
  const bytes = bytesOf(proposals);
  // A proposal is always accepted if it is empty or nothing is uncommitted. Otherwise the limit could block the leader
  // forever.
  const waits = role.uncommittedBytes;
  if (waits > 0 && bytes > 0 && waits + bytes > core.settings.uncommittedBytesMax) {
    return { kind: "refused", reason: "uncommittedLimit" };
  }
  const next = core.log.lastIndex + 1;
  let rejection: RejectionReason | undefined;
  const allowed = proposals.map((proposal, at) => {
    if (proposal.type !== ENTRY_TYPE.configuration) return proposal;
    const checked = checkChange(core, role, decodeConfigurationEntry(proposal.payload));
    if (typeof checked === "string") {
      rejection = checked;
      return withFields(proposal, { type: ENTRY_TYPE.noop, payload: NOTHING });
    }
    role.pendingConfigurationIndex = next + at;
    return withFields(proposal, { payload: encodeConfigurationEntry(checked) });
  });
  role.uncommittedBytes += bytesOf(allowed);
  const index = core.appendOwn(allowed);
  broadcastAppend(core, role);
  if (rejection !== undefined) return { kind: "refused", reason: rejection };
  return { kind: "appended", index, term: core.term };
}

/**
 * Validates a configuration change, and rejects it while the previous change is unapplied. A new leader assumes that
 * any entry in its log may be an unapplied change, so it accepts no change until it has committed an entry of its own
 * term. Otherwise the quorum for the change could be based on an outdated configuration (Ongaro's correction of 2015).
 */
function checkChange(
  core: Core,
  role: LeaderState,
  change: ConfigurationChange,
): ConfigurationChange | RejectionReason {
  if (!core.settings.validateConfigurationChanges) return change;
  const { configuration } = core.membership;
  if (role.pendingConfigurationIndex > core.log.applied) return "unappliedChange";
  if (isJoint(configuration) && !leavesJoint(change)) return "alreadyJoint";
  if (!isJoint(configuration) && change.operations.length === 0) return "notJoint";
  const result = changeConfiguration(configuration, change);
  if (result.kind === "refused") return "badConfiguration";
  return withFields(change, { configuration: result.configuration });
}
