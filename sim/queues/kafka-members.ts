/** Kafka consumers of `MAILS` whose handlers fail from the start, so that they never commit. */
import { EPOCH, GROUP_ERROR } from "../../src/groups/kafka/core/index.ts";
import { MAILS } from "./jobs.ts";
import type { Served } from "./server.ts";
import type { Stage } from "./stage.ts";

const GROUP = "auditor";
const CLIENT = { subject: "", access: undefined };
const SENDER = { instanceId: null, clientId: "", clientHost: "", rebalanceTimeoutMs: 1_000 };
const SESSION_MS = 6_000;
const RETRY_MS = 300;

/** Version 0, with one topic. */
const TOPIC_LIST = [0, 0, 0, 0, 0, 1, 0, MAILS.length, ...Buffer.from(MAILS)];
const ONLY_PARTITION_0 = [0, 0, 0, 1, 0, 0, 0, 0];
const NO_USER_DATA = [0, 0, 0, 0];

interface Member {
  readonly isAssigned: boolean;
  readonly leave: (served: Served) => Promise<unknown>;
}

/** One group after another gets an assignment, loses its member, and is deleted, until the storm ends. */
export async function runKafkaMembers(stage: Stage): Promise<void> {
  for (let round = 1; stage.isStormy; round++) {
    await stage.sleep(RETRY_MS + stage.below(1_500));
    const group = `${GROUP}-${round}`;
    const isModern = stage.chance(0.4);
    let fromIndex = Infinity;
    const member = await stage.atLeader(async (served) => {
      const joined = await (isModern ? joinModern : joinClassic)(served, group);
      fromIndex = served.replica.consensus.commitIndex;
      return joined;
    });
    if (member?.isAssigned === true) {
      const assignment = { group, fromIndex, toIndex: Infinity };
      const { leaders } = stage.cluster.watch.elections;
      const elections = leaders.size;
      stage.history.assignments.push(assignment);
      stage.count(isModern ? "assignments.modern" : "assignments.classic");
      await stage.sleep(stage.below(3_000));
      const expires = !isModern && stage.chance(0.3);
      await (expires ? stage.sleep(SESSION_MS) : stage.atLeader(member.leave));
      await stage.sleep(stage.below(3_000));
      if (leaders.size > elections) stage.count("electionsWithoutCommit");
      assignment.toIndex = stage.cluster.fullLog.index;
    }
    // A group that remained would hold the records for all later ones, and hide their losses.
    await deleteGroup(stage, group, member);
  }
}

async function deleteGroup(stage: Stage, group: string, member: Member | undefined): Promise<void> {
  while (stage.isStormy && (await stage.atLeader((at) => tryDelete(at, group, member))) !== true) {
    await stage.sleep(RETRY_MS);
  }
}

async function tryDelete(
  served: Served,
  group: string,
  member: Member | undefined,
): Promise<boolean> {
  await (member?.leave(served) ?? heartbeat(served, group, EPOCH.leave));
  const reply = await served.coordinator.handle<"delete">(group, { kind: "delete" }, CLIENT);
  return reply.errorCode === GROUP_ERROR.none || reply.errorCode === GROUP_ERROR.groupNotFound;
}

async function joinClassic({ coordinator }: Served, group: string): Promise<Member> {
  const protocol = { protocolType: "consumer", protocolName: "range" };
  const metadata = Uint8Array.of(...TOPIC_LIST, ...NO_USER_DATA);
  const join = { ...SENDER, ...protocol, version: 3, uuid: group, sessionTimeoutMs: SESSION_MS };
  const { memberId, generationId } = await coordinator.handle<"join">(
    group,
    { kind: "join", ...join, memberId: "", protocols: [{ name: "range", metadata }] },
    CLIENT,
  );
  const sender = { memberId, instanceId: null };
  const assignment = Uint8Array.of(...TOPIC_LIST, ...ONLY_PARTITION_0, ...NO_USER_DATA);
  const { errorCode } = await coordinator.handle<"sync">(
    group,
    { kind: "sync", ...sender, ...protocol, generationId, assignments: [{ memberId, assignment }] },
    CLIENT,
  );
  const leave = { kind: "leave", version: 3, members: [sender] } as const;
  return {
    isAssigned: errorCode === GROUP_ERROR.none,
    leave: (served) => served.coordinator.handle<"leave">(group, leave, CLIENT),
  };
}

async function joinModern(served: Served, group: string): Promise<Member> {
  const isAssigned = await heartbeat(served, group, EPOCH.join);
  return { isAssigned, leave: (at) => heartbeat(at, group, EPOCH.leave) };
}

/** Resolves with whether the response assigns a partition. */
async function heartbeat(served: Served, group: string, memberEpoch: number): Promise<boolean> {
  const subscription = { rackId: null, assignor: null, names: [MAILS], pattern: null, owned: [] };
  const { assignment } = await served.coordinator.consumerHeartbeat(
    group,
    { kind: "consumerHeartbeat", ...SENDER, ...subscription, memberId: "member", memberEpoch },
    CLIENT,
  );
  return assignment !== null && assignment.length > 0;
}
