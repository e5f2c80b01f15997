import type { Observer } from "#base";
import type { RaftEvent } from "#cluster/raft";

/** Core events that are logged, with their log names. */
const LOGGED_EVENTS: ReadonlyMap<RaftEvent["kind"], string> = new Map([
  ["becameLeader", "replica.became-leader"],
  ["becameFollower", "replica.became-follower"],
  ["quorumLost", "replica.quorum-lost"],
  ["storageStalled", "replica.storage-stalled"],
  ["commitStalled", "replica.commit-stalled"],
  ["snapshotRestored", "replica.snapshot-restored"],
  ["damageCleared", "replica.damage-cleared"],
]);

export function logEvent(observer: Observer, event: RaftEvent): void {
  const name = LOGGED_EVENTS.get(event.kind);
  if (name !== undefined) observer.log("info", name, "term" in event ? { term: event.term } : {});
}
