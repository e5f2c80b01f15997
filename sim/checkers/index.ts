/**
 * # checkers: the promises of the log, independent of its implementation
 *
 * There are two kinds. The checkers of *consensus* observe a run event by event, in the terms of
 * `observation.ts`: one leader per term, one vote, matching logs, committed entries that stay. A
 * *history* holds the responses that clients received and is checked after the run: one log must
 * explain all of them (`history.ts`), and sessions, producers and the final contents of the
 * replicas must agree with it.
 *
 * `violation.ts` lists the rules.
 *
 * Invariants: a checker uses no code of the implementation and keeps its own record of earlier
 * events, so a fault of a replica cannot hide itself; each checker has a test in which it reports a
 * violation.
 */
export { type AppendAttempt, checkHistory, type Operation } from "./history.ts";
export { LogStart } from "./log-start.ts";
export { CommittedChain } from "./committed-chain.ts";
export type { EntryFacts, LogFacts, Report, StateFacts, VoteFacts } from "./observation.ts";
export { OneCluster } from "./one-cluster.ts";
export { Participants, type Participation } from "./participants.ts";
export {
  checkDrain,
  checkNotVacuous,
  checkSequences,
  checkSessions,
  type Holding,
  type Sequenced,
  type Session,
} from "./sessions.ts";
export { SilentFailures } from "./silent-failures.ts";
export { checkTopicHistory, type TopicAttempt, type TopicRead } from "./topic-history.ts";
export {
  describeTopics,
  type TopicBatch,
  type TopicFacts,
  TopicLog,
  type TopicRecord,
} from "./topic-log.ts";
export type { Violation } from "./violation.ts";
export { Watch } from "./watch.ts";
