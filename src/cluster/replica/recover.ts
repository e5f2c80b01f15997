import { membersOf, soleVoter, withFields } from "#base";
import type { ConfigurationMember } from "#base";
import { ENTRY_TYPE, lineageAfter, nextAppendedAt, withLineage } from "#storage/log";
import type { Fork, Log } from "#storage/log";
import { encodeConfigurationEntry } from "#cluster/raft";

/**
 * Makes a replica the only voter of its log, at the operator's request, after a majority was permanently lost. Every
 * entry on its disk becomes committed.
 *
 * Reads of damaged records still fail with `DATA_LOSS`. So do reads of records for which this replica received only
 * skip entries, unless it also received the later entry that removed those records.
 *
 * The new configuration entry has a new term and must not reach replicas of the old cluster, so the caller first
 * assigns a new cluster id. An interrupted recovery is repeated from the start.
 *
 * Pass that id in `fork`, so that receipts of the former cluster stay valid for the entries that this log has.
 */
export async function recoverAlone(
  log: Log,
  member: ConfigurationMember,
  nowMs: number,
  fork?: Fork,
): Promise<{ readonly before: readonly ConfigurationMember[] }> {
  const { configuration } = log.hardState;
  const before = membersOf(configuration);
  await log.repairs.loseSkipsThatNeedMore(log.lastIndex);
  const term = Math.max(log.hardState.term, log.lastTerm) + 1;
  await log.saveHardState(withFields(log.hardState, { term, vote: member.replicaId }));
  const index = log.lastIndex + 1;
  const others = before.filter(({ replicaId }) => replicaId !== member.replicaId);
  const alone = soleVoter(member);
  const payload = encodeConfigurationEntry({
    version: 2,
    transition: "auto",
    configuration: alone,
    operations: others.map((other) => ({ kind: "remove", member: other })),
  });
  const last = { term: log.lastTerm, index: log.lastIndex };
  log.append({
    index,
    term,
    payload: withLineage(payload, fork && lineageAfter(log.control.lineage, fork, last)),
    type: ENTRY_TYPE.configuration,
    recordCount: 0,
    baseOffset: log.nextOffset,
    appendedAt: nextAppendedAt(nowMs, log.lastAppendedAt),
  });
  await log.sync();
  await log.saveHardState({
    term,
    vote: member.replicaId,
    damaged: false,
    configuration: alone,
    configurationIndex: index,
  });
  return { before };
}
