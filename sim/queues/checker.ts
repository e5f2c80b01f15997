/**
 * Follows the committed entries, and checks the topics that have `retention.unfinished=keep` or `workers`. The rules
 * exempt records that the operator has deleted. `ledger.ts` has U4 and U5.
 *
 * - U1: a removal deletes no record that a stored group has not finished, and with `keep` none of a topic without groups.
 *   A held job can have a copy instead, which must then stay.
 * - U2: no reset, redrive or new group begins at a deleted record, and no group skips one.
 * - U6: a removal deletes no record that is assigned to a Kafka group without a commit, even if its member is gone.
 */
import {
  CONSUMERS_TOPIC,
  decodeBatch,
  ENTRY_TYPE,
  GROUPS_TOPIC,
  HELD_TOPIC,
} from "../../src/base/index.ts";
import type { Entry } from "../../src/base/index.ts";
import {
  DEAD_LETTERS,
  emptyState,
  field,
  isHeld,
  replay,
} from "../../src/groups/consumers/core/index.ts";
import { GroupTable } from "../../src/groups/kafka/core/index.ts";
import { decodeRemovals, TopicTable } from "../../src/storage/log/index.ts";
import type { Partition } from "../../src/storage/log/index.ts";
import type { Report } from "../checkers/index.ts";
import { partsOf } from "../replica/content.ts";
import { type ClientHistory, DEAD_ORDERS, MAILS, ORDERS } from "./jobs.ts";
import { JobLedger } from "./ledger.ts";

/** Marks the commits of Kafka clients. Unlike a reset, they may name a deleted offset, as in Kafka. */
export const OF_CLIENT = "client";

/** The lowest unfinished offset of a group. */
interface Position {
  readonly group: string;
  readonly offset: number;
  readonly mayBeDeleted?: boolean;
}

/** A retrying, postponed or redriven job. */
interface HeldJob {
  readonly groupId: number;
  /** `DEAD_LETTERS` if it runs from its letter. */
  readonly partition: number;
  readonly offset: number;
  /** The offset of its copy in `HELD_TOPIC`, or -1. */
  readonly copy: number;
}

export class QueueChecker {
  readonly topics: TopicTable = new TopicTable();
  readonly jobs: JobLedger;
  readonly #workers = emptyState();
  readonly #kafka = new GroupTable();
  readonly #report: Report;
  readonly #history: ClientHistory;
  readonly #count: (event: string) => void;
  /** The last entry that this log shares with the log that the clients use. */
  readonly #sharedIndex: number;
  #held: readonly HeldJob[] = [];

  constructor(
    history: ClientHistory,
    report: Report,
    count: (event: string) => void,
    sharedIndex: number = Infinity,
  ) {
    this.jobs = new JobLedger(history, report, count);
    this.#history = history;
    this.#report = report;
    this.#count = count;
    this.#sharedIndex = sharedIndex;
  }

  get kept(): Partition[] {
    return [...this.topics.all]
      .filter(({ settings }) =>
        ["keep", "workers"].includes(settings["retention.unfinished"] ?? ""),
      )
      .flatMap(({ partitions }) => partitions);
  }

  committed(entry: Entry): void {
    const { type, payload } = entry;
    for (const removal of type === ENTRY_TYPE.removal ? decodeRemovals(payload).removals : []) {
      const from = this.topics.partition(removal);
      if (from === undefined || removal.offset <= from.lowestOffset) continue;
      if (this.kept.includes(from)) this.#checkRemoval(from, removal.offset);
      if (from.topic.name === HELD_TOPIC) this.#checkCopies(removal.offset);
      this.#checkAssignments(from, Math.min(entry.index - 1, this.#sharedIndex));
      this.jobs.removed(from, removal.offset, entry.appendedAt);
    }
    this.topics.apply(entry);
    for (const { batch, ...id } of partsOf(type, payload)) {
      const to = this.topics.partition(id);
      if (to === undefined) continue;
      this.jobs.appended(to, batch, entry.appendedAt);
      const { name } = to.topic;
      if (name !== CONSUMERS_TOPIC && name !== GROUPS_TOPIC) continue;
      for (const { offset, key, value } of decodeBatch(batch)) {
        if (value === null) continue;
        if (name === CONSUMERS_TOPIC) replay(this.#workers, value, offset);
        else if (key === null) this.#kafka.apply({ payload: value, appendedAt: entry.appendedAt });
      }
      this.#held = heldJobsIn(this.#workers.rows);
      this.#checkPositions();
    }
  }

  #checkCopies(lowestOffset: number): void {
    for (const { copy } of this.#held) {
      if (copy < 0 || copy >= lowestOffset) continue;
      this.#report("U1", `record ${copy} of ${HELD_TOPIC} is deleted, but is the copy of a job`);
    }
  }

  #checkAssignments(from: Partition, index: number): void {
    for (const { group, fromIndex, toIndex } of this.#history.assignments) {
      if (index < fromIndex || index > toIndex) continue;
      if (from.topic.name === MAILS) {
        this.#report("U6", `records of ${nameOf(from)} are deleted, but are assigned to ${group}`);
      } else if (this.#hasFinishedMails) {
        this.#count("holdsWithoutCommit");
      }
    }
  }

  /** Whether retention could delete from `MAILS` if only committed progress counted. */
  get #hasFinishedMails(): boolean {
    const { partitions = [] } = this.topics.named(MAILS) ?? {};
    return partitions.some((each) =>
      this.#positionsIn(each).every(({ offset }) => offset > each.lowestOffset),
    );
  }

  #deletedBefore(topic: string, partition: number): number {
    return topic === ORDERS ? (this.#history.deletedBefore.get(partition) ?? 0) : 0;
  }

  #checkRemoval(from: Partition, to: number): void {
    if (to <= this.#deletedBefore(from.topic.name, from.partition)) return;
    this.#count(`removals.${from.topic.name}`);
    const positions = this.#positionsIn(from);
    const what = `the records below ${to} of ${nameOf(from)} are deleted`;
    if (positions.length === 0 && isKeep(from)) this.#report("U1", `${what}, but it has no group`);
    for (const { group, offset } of positions) {
      if (offset < to) this.#report("U1", `${what}, but ${group} has not finished ${offset}`);
    }
  }

  #checkPositions(): void {
    for (const partition of this.kept) {
      for (const { group, offset, mayBeDeleted = false } of this.#positionsIn(partition)) {
        if (offset >= partition.lowestOffset || mayBeDeleted) continue;
        if (offset < this.#deletedBefore(partition.topic.name, partition.partition)) continue;
        this.#report("U2", `${group} is at the deleted offset ${offset} of ${nameOf(partition)}`);
      }
    }
    for (const { value, sources } of this.#workers.groups.values()) {
      for (const [partition, source] of sources) {
        if (source.value.skipped === 0 || this.#deletedBefore(value.topic, partition) > 0) continue;
        const mayExpire =
          value.topic === ORDERS &&
          partition === DEAD_LETTERS &&
          Number(this.topics.named(DEAD_ORDERS)?.settings["retention.ms"]) > 0;
        if (mayExpire) continue;
        this.#report("U2", `${value.name} has skipped records of ${value.topic}`);
      }
    }
  }

  #positionsIn(of: Partition): Position[] {
    const positions: Position[] = [];
    for (const { value, sources } of this.#workers.groups.values()) {
      const isDeadTopic = of.topic.name === `${value.topic}.${value.name}.dead`;
      if (!isDeadTopic && value.topicId !== of.topicId) continue;
      const partition = isDeadTopic ? DEAD_LETTERS : of.partition;
      const source = sources.get(partition);
      const held = this.#held.filter(
        (job) => job.groupId === value.id && job.partition === partition,
      );
      const fronts = [...(source?.lanes.values() ?? [])].filter(({ count }) => count > 0);
      const needed = [
        ...held.map(({ offset }) => offset),
        ...fronts.map(({ from }) => from),
      ].filter((offset) => !held.some((job) => job.offset === offset && job.copy >= 0));
      const next = isDeadTopic
        ? (source?.spans.wanted?.next(0) ?? Infinity)
        : (source?.value.cursor ?? 0);
      positions.push({ group: value.name, offset: Math.min(next, ...needed) });
    }
    for (const group of isKeep(of) ? this.#kafka.groupIdsIn(of.topicId) : []) {
      const { offset = 0, metadata = OF_CLIENT } = this.#kafka.offset(group, of) ?? {};
      positions.push({ group, offset, mayBeDeleted: metadata === OF_CLIENT });
    }
    return positions;
  }
}

function heldJobsIn(rows: field.Rows): HeldJob[] {
  const jobs: HeldJob[] = [];
  for (let row = 0; row < rows.end; row++) {
    if (!isHeld(rows.stateOf(row))) continue;
    const groupId = rows.get(row, field.GROUP_ID);
    const content = rows.get(row, field.CONTENT);
    const partition = rows.get(row, field.PARTITION);
    jobs.push(
      rows.has(row, field.HAS_LETTER)
        ? { groupId, partition: DEAD_LETTERS, offset: content, copy: -1 }
        : { groupId, partition, offset: rows.get(row, field.OFFSET), copy: content },
    );
  }
  return jobs;
}

function isKeep({ topic }: Partition): boolean {
  return topic.settings["retention.unfinished"] === "keep";
}

export function nameOf({ topic, partition }: Partition): string {
  return `${topic.name}/${partition}`;
}
