/** The rows of `shared-resources.slow.test.ts` for groups, jobs and delayed records. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as agentLimits from "../../../src/agent/limits.ts";
import { HeldPolls } from "../../../src/agent/work/held-polls.ts";
import { WorkSender } from "../../../src/agent/work/work-link.ts";
import { encodeWorkResponse } from "../../../src/api/codecs/index.ts";
import type { Observer, WorkRequest } from "../../../src/base/index.ts";
import { RecordCache } from "../../../src/groups/consumers/driver/record-cache.ts";
import * as consumerLimits from "../../../src/groups/consumers/driver/limits.ts";
import type { Dependencies } from "../../../src/groups/consumers/driver/options.ts";
import {
  bytes,
  KEY,
  requestOf,
  resultOf,
  withRig,
} from "../../../src/groups/consumers/driver/testing/rig.ts";
import type { Rig } from "../../../src/groups/consumers/driver/testing/rig.ts";
import { Groups } from "../../../src/groups/kafka/core/groups.ts";
import { Lab } from "../../../src/groups/kafka/core/testing/lab.ts";
import { Meter } from "../../../src/server/service/index.ts";
import { LeaderMethods } from "../../../src/agent/methods/leader-methods.ts";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { forwardedLongPollsMax } from "../../../src/cluster/transport/limits.ts";
import { CALLER } from "../../../src/groups/consumers/driver/testing/jobs.ts";
import { PatternMatches } from "../../../src/groups/kafka/driver/pattern-matches.ts";
import { LaneKeys } from "../../../src/groups/consumers/driver/admin/lane-keys.ts";
import { ManualClock } from "../../log/manual-clock.ts";
import { PATIENT, startCluster } from "../../support/cluster.ts";
import {
  assertShare,
  beyond,
  disk,
  fillThenServe,
  from,
  FULL,
  ignore,
  isAnonymous,
  isStored,
  KiB,
  LEADER,
  needsFreeSlot,
  never,
  Order,
  overfill,
  placeBehind,
  times,
} from "./loads.ts";
import type { Resource } from "./loads.ts";

/** Each subject works in a group with its own name. */
function withWorkers(observer: Observer, run: (work: Work, rig: Rig) => Promise<void>) {
  return withRig(async (rig) => {
    await rig.failOver({ observer });
    await rig.createTopic("pages");
    await rig.produce(times(30, String));
    await run((subject, fields) => rig.work({ group: subject, ...fields }, from(subject)), rig);
  });
}
type Work = (subject: string, fields?: Partial<WorkRequest>) => ReturnType<Rig["work"]>;

export const GROUPS: Readonly<Record<string, Resource>> = {
  "offsets and members of Kafka's groups": {
    only: isStored,
    run: () => {
      const lab = new Lab();
      const refused = new Set<string>();
      lab.groups = new Groups({
        initialDelayMs: 0,
        onRejected: (limit, subject) => refused.add(`${limit} ${subject}`),
      });
      lab.groups.elected(lab.table, 0);
      const metadata = "x".repeat(4_000);
      const offsets = times(100, (partition) => {
        return { topicId: 7, partition, offset: 1, leaderEpoch: -1, metadata };
      });
      let groups = 0;
      fillThenServe((subject) => {
        lab.subject = subject;
        return lab.committed(lab.commit("", -1, { group: `${groups++}`, offsets })) === 0;
      }, 100);
      const protocols = [{ name: "range", metadata: new Uint8Array(900 * KiB) }];
      fillThenServe((subject) => {
        lab.subject = subject;
        lab.join({ group: `${groups++}`, version: 3, protocols });
        return lab.reply("join").errorCode === 0;
      }, 200);
      assert.deepEqual([...refused], ["group_offsets alice", "group_members alice"]);
    },
  },
  "calls of workers that wait on the leader": {
    sources: ["groups/consumers/driver/round.ts"],
    limits: ["consumer_calls"],
    run: (observer) =>
      withWorkers(observer, async (work) => {
        await Promise.all([work("alice"), work("bob")]);
        const order = new Order();
        const load = times(beyond(consumerLimits.queuedCallsMax), () =>
          work("alice").then(() => order.served.push("alice")),
        );
        await Promise.all([
          assert.rejects(Promise.all(load), FULL),
          order.note("bob", work("bob")),
        ]);
        order.bobFollowsAtMost(consumerLimits.quantumSteps / consumerLimits.stepsPerCall);
      }),
  },
  "room for outputs in an entry": {
    run: (observer) =>
      withWorkers(observer, async (work) => {
        const { leases } = await work("alice", { maxLeases: 20 });
        await work("bob");
        const outputs = [{ topic: "pages", record: { value: new Uint8Array(500 * KiB) } }];
        const order = await new Order().race(leases.length, async (subject, at) => {
          const lease = leases[at];
          if (lease !== undefined) {
            return work(subject, { results: [resultOf(lease, "done", { outputs })] });
          }
          const next = await work(subject, { maxLeases: 1, waitMs: 9_000 });
          assert.equal(next.leases.length, 1);
          return next;
        });
        order.bobFollowsAtMost(4);
      }),
  },
  "leases that expire while calls wait": {
    run: (observer) => {
      const order = new Order();
      const log: Observer["log"] = (_level, event, { group } = {}) => {
        if (event === "consumer.leases-expired") order.served.push(String(group));
      };
      return withWorkers({ ...observer, log }, async (work, rig) => {
        const { leases } = await work("alice", { maxLeases: 20 });
        await work("bob", { maxLeases: 1, settings: { leaseMs: 1_000 } });
        const outputs = [{ topic: "pages", record: { value: new Uint8Array(500 * KiB) } }];
        const load = leases.map((lease) =>
          order.note("alice", work("alice", { results: [resultOf(lease, "done", { outputs })] })),
        );
        rig.clock.advance(1_001);
        await Promise.all(load);
        order.bobFollowsAtMost(4);
      });
    },
  },
  "groups that have work in a round": {
    only: isStored,
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        const poll = { topic: "pages", maxLeases: 1, waitMs: 9_000 };
        const order = new Order().race(300, (subject, at) =>
          work(subject, { ...poll, group: `g${at}` }),
        );
        const key = { group: "g300", topic: "pages" };
        await rig.until(() => rig.consumers.table?.summary(key) !== undefined);
        await work("bob");
        await rig.topics.append({ value: null }, { to: { topic: "pages", partition: 0 } });
        (await order).bobFollowsAtMost(50);
      }),
  },
  "partitions of consumers' groups": {
    only: isStored,
    limits: ["consumer_partitions"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        await rig.createTopic("wide", 1_024);
        const order = await new Order().race(74, (subject, at) =>
          work(subject, { topic: "wide", group: `g${at}` }),
        );
        order.bobFollowsAtMost(73);
      }),
  },
  "polls that wait on the leader": {
    sources: ["groups/consumers/driver/polls.ts"],
    limits: ["consumer_polls"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        const poll = { topic: "pages", maxLeases: 1, waitMs: 9_000 };
        await work("alice", { topic: "pages" });
        const polls = times(beyond(consumerLimits.pollsMax), () => work("alice", poll));
        await assert.rejects(Promise.all(polls), FULL);
        const ofBob = work("bob", poll);
        await work("bob", { topic: "pages" });
        await rig.topics.append({ value: null }, { to: { topic: "pages", partition: 0 } });
        assert.equal((await ofBob).leases.length, 1);
      }),
  },
  "reads for consumers": {
    only: needsFreeSlot,
    run: async () => {
      const { partitionOf } = await disk();
      const deps = { meter: new Meter(), clock: new ManualClock(), schedule: setImmediate };
      const cache = new RecordCache(deps as unknown as Dependencies);
      const load = (subject: string) => cache.load(partitionOf(subject), 0, KiB, from(subject));
      void Promise.all(times(50, () => load("alice")));
      await load("bob");
    },
  },
  "polls that wait on a follower": {
    sources: ["agent/work/held-polls.ts"],
    limits: ["consumer_polls"],
    run: (observer) => {
      const topics = { named: () => undefined, partition: () => undefined };
      const polls = new HeldPolls(topics, new ManualClock(), observer);
      const { heldPollsMax } = agentLimits;
      assertShare(
        fillThenServe((name) => polls.enter(requestOf({}), from(name)), heldPollsMax),
        heldPollsMax,
      );
    },
  },
  "calls of workers that a follower forwards": {
    run: async (observer) => {
      const response = encodeWorkResponse({ leases: [], refused: [], lagRecords: 0 });
      const call = () => nextTurn(Buffer.concat([Buffer.of(0), response]));
      const sender = new WorkSender({ call }, observer);
      const leader = { member: LEADER, replaced: new AbortController().signal };
      const order = await new Order().race(200, (subject) =>
        sender.send(requestOf({}), from(subject), () => leader),
      );
      order.bobFollowsAtMost(placeBehind(agentLimits.forwardedWorkCallsMax));
    },
  },
  "calls of workers that wait for a follower to forward them": {
    limits: ["consumer_calls"],
    sources: ["agent/work/work-link.ts"],
    run: async (observer) => {
      const sender = new WorkSender({ call: never }, observer);
      const leader = { member: LEADER, replaced: new AbortController().signal };
      const { forwardedWorkCallsMax, forwardedWorkWaitingMax } = agentLimits;
      for (let at = 0; at < forwardedWorkCallsMax; at++) {
        void sender.send(requestOf({}), { subject: `${at}` }, () => leader);
      }
      await overfill(forwardedWorkWaitingMax, (name) =>
        sender.send(requestOf({}), from(name), () => leader),
      );
    },
  },
  "searches for the topics of a Kafka subscription": {
    run: async () => {
      const topics: unknown[] = [];
      const listed = { sortedInTurns: () => Promise.resolve(topics) };
      const matches = new PatternMatches({ listed, partition: ignore } as never);
      const order = await new Order().race(10, (name, at) =>
        matches.of(`t${at}`, from(name), undefined),
      );
      order.bobFollowsAtMost(2);
    },
  },
  "reads of the keys that a group's description shows": {
    sources: ["groups/consumers/driver/admin/lane-keys.ts"],
    run: () => {
      const topics = { named: () => ({}), partition: () => ({ lowestOffset: 0 }) };
      const load = mock.fn(never);
      const deps = { topics, clock: new ManualClock() } as never;
      const keys = new LaneKeys(deps, { peek: ignore, load } as never);
      const read = (name: string): boolean => {
        const count = load.mock.callCount();
        void keys.read([{ topic: "t", partition: 0, offset: 0 }], from(name));
        return load.mock.callCount() > count;
      };
      const { laneKeyOpenReadsMax } = consumerLimits;
      assertShare(fillThenServe(read, 2 * laneKeyOpenReadsMax), laneKeyOpenReadsMax);
    },
  },
  "calls about delayed records": {
    limits: ["consumer_calls"],
    sources: ["groups/consumers/driver/delays/delays.ts"],
    run: (observer, t) =>
      withWorkers(observer, async (work, rig) => {
        await work("alice");
        t.mock.method(rig.topics, "readBarrier", never);
        await overfill(consumerLimits.queuedCallsMax, (name) =>
          rig.consumers.pending(KEY.topic, "id", from(name)),
        );
      }),
  },
  "awaited jobs": {
    limits: ["job_waits"],
    sources: ["groups/consumers/driver/jobs/jobs.ts"],
    run: (observer) =>
      withWorkers(observer, async (work, rig) => {
        await work("alice");
        const jobs = await rig.consumers.jobs();
        const key = { ...KEY, group: "alice" };
        const positions = times(500, () => ({ offset: 0 }));
        await overfill(consumerLimits.watchedJobsMax / positions.length, (name) =>
          jobs.waitFor(key, positions, 9_000, { ...CALLER, ...from(name) }),
        );
        const { state } = await jobs.stateOf(key, { offset: 0 }, { ...CALLER, ...from("bob") });
        assert.equal(state, "waiting");
      }),
  },
  "waits for jobs that a follower forwards": {
    limits: ["job_waits"],
    sources: ["agent/methods/leader-methods.ts"],
    run: async (observer) => {
      const follower = new LeaderMethods({
        replica: { decides: false, leader: LEADER, levels: {} },
        calls: { handle: ignore, call: never },
        observer,
      } as never);
      await overfill(forwardedLongPollsMax, (name) => {
        const sender = from(name);
        const access =
          sender.subject === ""
            ? undefined
            : ({ caller: { subject: sender.subject, peer: "" } } as never);
        return follower.ask(
          "WaitForJobs",
          { group: "g", jobs: [{ offset: 0 }] },
          access,
          undefined,
          sender,
        );
      });
    },
  },
  "awaited jobs, for gRPC and HTTP clients of the leader and of a follower": {
    limits: ["job_waits"],
    only: isAnonymous,
    run: async (observer, t) => {
      // An election would end the waits, and so free their share.
      const cluster = await startCluster(t, 2, {
        optionsFor: () => ({ observer, timing: PATIENT }),
      });
      const leader = await cluster.untilLed();
      const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
      // With a plain address, a client also calls the servers that it discovers, and each connection has its own share.
      await using alice = new ClusterClient(`ipv4:${follower.rpcAddress}`, {
        clientId: from("alice").clientId,
      });
      await leader.replica.appends.append({ value: bytes("x") });
      const work = JSON.stringify({ worker: "w", max_leases: 1 });
      const headers = { "content-type": "application/json" };
      const leased = await fetch(`http://${leader.rpcAddress}/v1/work?group=g`, {
        method: "POST",
        headers,
        body: work,
      });
      assert.equal(leased.status, 200, await leased.text());
      const jobs = times(500, () => ({ offset: 0 }));
      const waits = times(consumerLimits.watchedJobsMax / jobs.length + 1, () =>
        alice.ask("WaitForJobs", { group: "g", jobs, waitMs: 30_000 }),
      );
      await assert.rejects(Promise.race(waits), FULL);
      await assert.rejects(alice.ask("GetJobState", { group: "g", offset: 0 }), FULL);
      const { clientId = "" } = from("bob");
      for (const { rpcAddress: address } of [leader, follower]) {
        await using bob = new ClusterClient(`ipv4:${address}`, { clientId });
        assert.equal((await bob.ask("GetJobState", { group: "g", offset: 0 })).state, "active");
        const response = await fetch(
          `http://${address}/v1/jobs/state?topic=default&group=g&offset=0`,
          {
            headers: { "proglog-client-id": clientId },
          },
        );
        assert.equal(response.status, 200, await response.text());
      }
    },
  },
};
