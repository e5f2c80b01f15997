import type { PeerMessage } from "../../src/cluster/replica/index.ts";
import type { TopicLog, VoteFacts, Watch } from "../checkers/index.ts";
import { logUpTo } from "../harness/index.ts";
import type { ContentDigests } from "./content.ts";
import type { LastEntry } from "./disk-log.ts";
import type { FullLog } from "./full-log.ts";
import { topicFactsOf } from "./topic-facts.ts";

/** The durable state of the sender; undefined if it is not compared. */
export interface DiskFacts {
  last(): LastEntry | undefined;
  vote(): VoteFacts | undefined;
}

/** Reports the votes and acknowledgements in the messages of replicas to the checkers. */
export function watchMessage(
  watch: Watch,
  envelope: PeerMessage,
  disk: DiskFacts,
  digests: ContentDigests,
): void {
  if (envelope.kind !== "raft") return;
  const { message, from } = envelope;
  if (message.kind === "requestVoteResponse") {
    if (!message.rejected) watch.voted(from, message.term, message.to, disk.vote());
  } else if (message.kind === "appendEntries") {
    let previous: number | undefined = message.previousTerm;
    for (const entry of message.entries) {
      const { index, term } = entry;
      watch.entry({ index, term, digest: digests.of(entry) }, previous);
      previous = term;
    }
  } else if (message.kind === "appendEntriesResponse") {
    if (message.rejected || message.damageId > 0) return;
    const durable = disk.last();
    if (durable === undefined) return;
    // An acknowledgement of an old term may be sent after a new leader has truncated its entries,
    // durable or not. It has the effect of a late one: the entries were there when this replica was
    // asked to vote, so a leader without them had its majority without this vote. The log then ends
    // with an entry of the new leader.
    const isCut = (durable.term ?? disk.vote()?.term ?? 0) > message.term;
    if (message.index <= durable.index || !isCut) {
      watch.acknowledged(from, message.index, logUpTo(durable.index));
    }
  }
}

/** Reports the entries in the messages of replicas. */
export function watchTopics(topics: TopicLog, envelope: PeerMessage): void {
  if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return;
  let previous = envelope.message.previousTerm;
  for (const { index, term, type, payload } of envelope.message.entries) {
    topics.entry(index, term, previous, () => topicFactsOf(type, payload));
    previous = term;
  }
}

export function watchEntries(log: FullLog, envelope: PeerMessage): void {
  if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return;
  let { previousTerm } = envelope.message;
  for (const entry of envelope.message.entries) {
    const { index, term, payload } = entry;
    log.sent({ index, term, previousTerm }, () => ({
      ...entry,
      payload: Uint8Array.from(payload),
    }));
    previousTerm = term;
  }
}
