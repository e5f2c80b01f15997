/**
 * Members with `group.protocol=consumer` come and go, and share the partitions of `payments`. As the offset
 * of a partition, each commits the epoch in which it got it.
 *
 * - partition-owner: a member gets no partition that another one has, and is not removed, within a session.
 * - lost-commit: a new owner finds the last acknowledged commit of its partition, or a later one.
 */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { below } from "../../../src/base/index.ts";
import { EPOCH, GROUP_ERROR } from "../../../src/groups/kafka/core/index.ts";
import { groupModernSessionMs } from "../../../src/groups/kafka/core/limits.ts";
import type { Api, ApiTable } from "../../../src/protocols/kafka/api.ts";
import type { Decoded } from "../../../src/protocols/kafka/fields.ts";
import * as kafka from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { until } from "../../system/kafka/tools/until.ts";
import { PAYMENTS } from "../load/ledger.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const GROUP = "modern";
const HANDOVERS = "partitions handed over in a modern group";
const REQUEST_MS = 5_000;
const PAUSE_MS = 250;
const ROUNDS_MAX = 30;
/** The rest of the session is a margin for a former leader that still answers heartbeats. */
const SURE_MS = groupModernSessionMs / 2;
const FENCED: readonly number[] = [GROUP_ERROR.unknownMember, GROUP_ERROR.fencedMemberEpoch];

interface Group {
  readonly scene: Scene;
  readonly members: Member[];
  readonly acknowledged: Map<number, number>;
}

export function modernGroups(scene: Scene): Part {
  const { journal } = scene;
  const group: Group = { scene, members: [], acknowledged: new Map() };
  const done = new AbortController();
  const takePart = async (id: string): Promise<void> => {
    const random = scene.random();
    using member = new Member(group, id);
    group.members.push(member);
    for (let left = ROUNDS_MAX; !done.signal.aborted; left--) {
      await waitUnless(PAUSE_MS, done.signal);
      if (left > 0) await member.work();
      else if (await member.leave()) left = 1 + below(random, ROUNDS_MAX);
    }
  };
  let members: Promise<unknown> = Promise.resolve();
  return {
    needs: { [HANDOVERS]: perMinute(5, { atLeast: 0 }) },
    run() {
      members = Promise.all(["a", "b", "c"].map(takePart));
      return Promise.race([members, once(scene.signal, "abort")]);
    },
    async judge() {
      const before = journal.countOf(HANDOVERS);
      await until("a modern group hands over a partition", () =>
        Promise.resolve(journal.countOf(HANDOVERS) > before || undefined),
      );
      done.abort();
      await members;
      // A session that ends later would change the log while other features compare it.
      for (const member of group.members) {
        using last = member;
        await until("a modern member leaves", async () => (await last.leave()) || undefined);
      }
    },
    close() {
      done.abort();
      return Promise.resolve();
    },
  };
}

class Member implements Disposable {
  readonly #group: Group;
  readonly #name: string;
  /** A delayed request to leave must not remove the next membership, so that has another id. */
  #memberships = 0;
  #epoch: number = EPOCH.join;
  #owned: readonly { readonly topicId: string; readonly partitions: readonly number[] }[] = [];
  #sureUntilMs = 0;
  #server = 0;
  #connection: Promise<KafkaClient> | undefined;

  constructor(group: Group, name: string) {
    this.#group = group;
    this.#name = name;
  }

  async work(): Promise<void> {
    const { scene, members } = this.#group;
    const sentAtMs = performance.now();
    const answer = await this.#heartbeat(this.#epoch);
    if (answer === undefined) return;
    if (answer.errorCode !== GROUP_ERROR.none) {
      if (this.#isSure) {
        scene.journal.violate("partition-owner", `${this.#id} got the error ${answer.errorCode}`);
      }
      this.#reset();
      return;
    }
    const before = this.#partitions;
    this.#epoch = answer.memberEpoch;
    this.#owned = answer.assignment?.topicPartitions ?? this.#owned;
    this.#sureUntilMs = sentAtMs + SURE_MS;
    for (const partition of this.#partitions.filter((each) => !before.includes(each))) {
      const owners = members.filter((each) => each.#isSure && each.#partitions.includes(partition));
      if (owners.length > 1) {
        scene.journal.violate("partition-owner", `two members have partition ${partition}`);
      }
      await this.#takeOver(partition);
    }
  }

  /** Returns false if it must be repeated. */
  async leave(): Promise<boolean> {
    this.#reset();
    if ((await this.#heartbeat(EPOCH.leave)) === undefined) return false;
    this.#memberships += 1;
    return true;
  }

  [Symbol.dispose](): void {
    void this.#connection?.then((client) => client[Symbol.dispose]()).catch(() => undefined);
    this.#connection = undefined;
  }

  get #id(): string {
    return `${this.#name}${this.#memberships}`;
  }

  get #partitions(): readonly number[] {
    return this.#owned[0]?.partitions ?? [];
  }

  get #isSure(): boolean {
    return performance.now() < this.#sureUntilMs;
  }

  #reset(): void {
    this.#epoch = EPOCH.join;
    this.#owned = [];
    this.#sureUntilMs = 0;
  }

  async #takeOver(partitionIndex: number): Promise<void> {
    const { scene, acknowledged } = this.#group;
    const known = acknowledged.get(partitionIndex) ?? -1;
    const fetched = await this.#ask(kafka.OFFSET_FETCH, 9, {
      groups: [
        { groupId: GROUP, topics: [{ name: PAYMENTS, partitionIndexes: [partitionIndex] }] },
      ],
    });
    const found = fetched?.groups[0]?.topics[0]?.partitions[0];
    if (found?.errorCode !== GROUP_ERROR.none) return;
    if (found.committedOffset < known) {
      scene.journal.violate(
        "lost-commit",
        `${this.#id} found ${found.committedOffset} after ${known}`,
      );
    }
    const partitions = [{ partitionIndex, committedOffset: this.#epoch, committedMetadata: "" }];
    const committed = await this.#ask(kafka.OFFSET_COMMIT, 9, {
      groupId: GROUP,
      memberId: this.#id,
      generationIdOrMemberEpoch: this.#epoch,
      topics: [{ name: PAYMENTS, partitions }],
    });
    if (committed?.topics[0]?.partitions[0]?.errorCode !== GROUP_ERROR.none) return;
    acknowledged.set(partitionIndex, this.#epoch);
    scene.journal.count(HANDOVERS);
  }

  /** Undefined if the coordinator has not answered. */
  async #heartbeat(memberEpoch: number) {
    const answer = await this.#ask(kafka.CONSUMER_GROUP_HEARTBEAT, 1, {
      groupId: GROUP,
      memberId: this.#id,
      memberEpoch,
      rebalanceTimeoutMs: groupModernSessionMs,
      subscribedTopicRegex: PAYMENTS,
      topicPartitions: this.#owned,
    });
    if (answer === undefined) return undefined;
    if (answer.errorCode === GROUP_ERROR.none || FENCED.includes(answer.errorCode)) return answer;
    this[Symbol.dispose]();
    return undefined;
  }

  /** Each new connection tries the next server. */
  async #ask<T extends ApiTable>(
    api: Api<T>,
    version: number,
    request: object,
  ): Promise<Decoded<T["response"]> | undefined> {
    const { lab } = this.#group.scene;
    if (this.#connection === undefined) {
      const { host } = lab.place(++this.#server % lab.places.length);
      this.#connection = KafkaClient.open(`${host.address}:${host.kafkaPort}`);
    }
    const answer = await Promise.race([
      this.#connection.then((client) => client.ask(api, version, request)).catch(() => undefined),
      sleep(REQUEST_MS, undefined, { ref: false }),
    ]);
    if (answer === undefined) this[Symbol.dispose]();
    return answer;
  }
}
