/**
 * A Kafka group whose members come and go reads `payments` with `read_committed`. One of its two members names the rack
 * of a random server. Besides the rules of `load/ledger.ts`:
 *
 * - group-offset: the group's offset is not below an acknowledged commit, nor above all requested ones.
 */
import { once } from "node:events";
import { below } from "../../../src/base/index.ts";
import { until } from "../../system/kafka/tools/until.ts";
import { rackOf } from "../lab.ts";
import type { Journal } from "../load/journal.ts";
import { openKafka } from "../load/kafka.ts";
import { PAYMENT_PARTITIONS, PAYMENTS, TRANSACTION_TIMEOUT_MS } from "../load/ledger.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const GROUP = "audit";
const READER = "a Kafka group";
const TIMING = { sessionTimeout: 6_000, rebalanceTimeout: 6_000, heartbeatInterval: 500 };
const FETCH = { maxWaitTimeInMs: 200 };
/** kafkajs stays with a dead follower for this long. */
const REPLICA_AGE_MS = 2_000;
const MEMBERSHIP_MS_MIN = 5_000;
const MEMBERSHIP_MS_MAX = 30_000;
const LEAVE_PATIENCE_MS = 2_000;
const PAUSE_MS = 300;
const LOOK_MS_MAX = 600;
const COMMITS = "commits of a Kafka group";
/** A member can vanish, and an open transaction holds the others up. */
const COMMIT = {
  name: "a commit of a Kafka group",
  timeoutsMs: TIMING.sessionTimeout + TIMING.rebalanceTimeout + TRANSACTION_TIMEOUT_MS,
};

/** The commits of one partition. */
export class Commits {
  requested = 0;
  acknowledged = 0;
  readonly #journal: Journal;

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  /** Call this before asking for the group's offset, and the result with the answer. */
  check(): (offset: number) => void {
    const { acknowledged } = this;
    return (offset) => {
      if (offset >= acknowledged && offset <= this.requested) return;
      const known = `${acknowledged} was acknowledged, and at most ${this.requested} requested`;
      this.#journal.violate("group-offset", `the group ${GROUP} is at ${offset}, but ${known}`);
    };
  }
}

export function kafkaGroups(scene: Scene): Part {
  const { lab, journal, histories, waits, signal } = scene;
  const commits = Array.from({ length: PAYMENT_PARTITIONS }, () => new Commits(journal));
  const needed = histories.ledger.addReader(READER);
  const done = new AbortController();
  let members: Promise<unknown> = Promise.resolve();
  return {
    needs: { [COMMITS]: perMinute(5) },
    run() {
      members = Promise.all(
        [false, true].map((hasRack) => takePart(scene, commits, hasRack, done.signal)),
      );
      const watching = Promise.all([
        watchOffsets(scene, commits, needed),
        waits.watchProgress(COMMIT, `${READER} waits`, () => journal.countOf(COMMITS), signal),
      ]);
      return Promise.race([members, watching]);
    },
    async judge() {
      await using client = lab.client();
      for (const [partition, ofPartition] of commits.entries()) {
        // The end of a partition can be a marker, for which a member commits nothing.
        const payment = { key: `last-${partition}`, number: 0, workMs: 0, fails: "never" } as const;
        const record = { key: payment.key, value: JSON.stringify(payment) };
        await using producer = client.topic(PAYMENTS, { partition }).producer();
        const { offset } = await (await producer.send(record)).ack;
        histories.ledger.acknowledge(payment);
        await until(`${READER} reaches the end`, () =>
          Promise.resolve(ofPartition.acknowledged > offset || undefined),
        );
      }
      done.abort();
      await members;
      histories.ledger.checkComplete(READER);
    },
    close() {
      done.abort();
      return Promise.resolve();
    },
  };
}

/** One member after another. Each leaves after a while, or when kafkajs gives up. */
async function takePart(
  scene: Scene,
  commits: readonly Commits[],
  hasRack: boolean,
  done: AbortSignal,
): Promise<void> {
  const random = scene.random();
  while (!done.aborted) {
    using session = openKafka(scene.lab);
    const retry = { restartOnFailure: () => Promise.resolve(false) };
    const rackId = rackOf(scene.lab.place(below(random, scene.lab.replicas)));
    const rack = hasRack ? { rackId, metadataMaxAge: REPLICA_AGE_MS } : {};
    const options = { groupId: GROUP, retry, ...FETCH, ...TIMING, ...rack };
    const member = session.kafka.consumer(options);
    const failed = new AbortController();
    member.on(member.events.CRASH, () => failed.abort());
    // `commitOffsets` also resolves if the member is stopping and has sent nothing.
    member.on(member.events.COMMIT_OFFSETS, ({ payload }) => {
      for (const { partition, offset } of payload.topics.flatMap((topic) => topic.partitions)) {
        const ofPartition = commits[partition] as Commits;
        ofPartition.acknowledged = Math.max(ofPartition.acknowledged, Number(offset));
        scene.journal.count(COMMITS);
      }
    });
    const start = async (): Promise<void> => {
      await member.connect();
      await member.subscribe({ topic: PAYMENTS, fromBeginning: true });
      await member.run({
        autoCommit: false,
        async eachBatch({ batch: { partition, messages } }) {
          let next = 0;
          for (const { offset, value } of messages) {
            scene.histories.ledger.saw(READER, partition, Number(offset), String(value ?? ""));
            next = Number(offset) + 1;
          }
          const ofPartition = commits[partition] as Commits;
          // A member that reads records again would otherwise lower the offset by itself.
          if (next < ofPartition.requested) return;
          ofPartition.requested = next;
          await member.commitOffsets([{ topic: PAYMENTS, partition, offset: String(next) }]);
        },
      });
    };
    start().catch(() => failed.abort());
    const stayMs = MEMBERSHIP_MS_MIN + below(random, MEMBERSHIP_MS_MAX - MEMBERSHIP_MS_MIN);
    const over = AbortSignal.any([done, failed.signal]);
    await waitUnless(stayMs, over);
    await untilCommit(scene.journal, over);
    const left = member.disconnect().catch(() => undefined);
    await Promise.race([left, once(AbortSignal.timeout(LEAVE_PATIENCE_MS), "abort")]);
    await waitUnless(PAUSE_MS, done);
  }
}

/**
 * kafkajs cannot leave during its first rebalance, so the group would wait for that member's session. If members
 * came and went regardless of the group, any number of such waits could follow each other.
 */
async function untilCommit(journal: Journal, signal: AbortSignal): Promise<void> {
  const count = journal.countOf(COMMITS);
  const endMs = journal.nowMs + MEMBERSHIP_MS_MAX;
  while (journal.countOf(COMMITS) === count && journal.nowMs < endMs && !signal.aborted) {
    await waitUnless(PAUSE_MS, signal);
  }
}

async function watchOffsets(
  scene: Scene,
  commits: readonly Commits[],
  needed: number[],
): Promise<void> {
  const { lab, signal } = scene;
  await using operator = lab.operator();
  while (!signal.aborted) {
    const checks = commits.map((each) => each.check());
    const group = await operator.ask("DescribeGroup", { group: GROUP }).catch(() => undefined);
    for (const [at, check] of group === undefined ? [] : checks.entries()) {
      check(group?.partitions.find(({ partition }) => partition === at)?.committed ?? 0);
      needed[at] = commits[at]?.acknowledged ?? 0;
    }
    await scene.rest(LOOK_MS_MAX);
  }
}
