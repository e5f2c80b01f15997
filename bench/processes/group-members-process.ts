import type { CrowdCall, CrowdOptions } from "../support/crowd.ts";
import { GroupMember } from "../support/group-member.ts";
import { KafkaSocket } from "../support/kafka-socket.ts";
import { callsPerSecond } from "../support/latencies.ts";
import { paced } from "../support/pace.ts";
import { answerParent } from "./answer-parent.ts";

/** How often a consumer of Kafka sends each request by default. */
const HEARTBEAT_SECONDS = 3;
const COMMIT_SECONDS = 5;

/** The members of consumer groups, which need as much processor time as the server. */
const crowds = new Map<string, readonly GroupMember[]>();

function membersOf(crowd: string): readonly GroupMember[] {
  const members = crowds.get(crowd);
  if (members === undefined) throw new Error(`there are no members "${crowd}"`);
  return members;
}

interface Opening extends CrowdOptions {
  readonly crowd: string;
}

async function open({ crowd, address, members, groups }: Opening): Promise<void> {
  const opened: GroupMember[] = [];
  for (let n = 0; n < members; n++) {
    const socket = await KafkaSocket.open(address);
    const member = new GroupMember(socket, `${crowd}-${n % groups}`, n);
    await member.greet();
    opened.push(member);
  }
  crowds.set(crowd, opened);
}

interface Together {
  readonly crowd: string;
  readonly call: "join" | "rebalance";
}

async function together({ crowd, call }: Together): Promise<number> {
  const startMs = performance.now();
  await Promise.all(membersOf(crowd).map((member) => member[call]()));
  return performance.now() - startMs;
}

interface Flood {
  readonly crowd: string;
  readonly call: CrowdCall;
  readonly count: number;
}

async function flood({ crowd, call, count }: Flood): Promise<void> {
  const members = membersOf(crowd);
  await callsPerSecond(members.length, count, async (n) => members[n % members.length]?.[call]());
}

interface Work {
  readonly names: readonly string[];
  readonly seconds: number;
}

/** The members send heartbeats and commits as often as Kafka's consumers do. */
async function work({ names, seconds }: Work): Promise<void> {
  const members = names.flatMap(membersOf);
  const sent: Promise<void>[] = [];
  const send = (call: CrowdCall, everySeconds: number): Promise<number> =>
    paced(members.length / everySeconds, seconds, (n) => {
      const member = members[n % members.length];
      if (member !== undefined) sent.push(member[call]());
    });
  await Promise.all([send("heartbeat", HEARTBEAT_SECONDS), send("commit", COMMIT_SECONDS)]);
  await Promise.all(sent);
}

async function createTopic(creation: { crowd: string; partitions: number }): Promise<void> {
  await membersOf(creation.crowd)[0]?.createTopic(creation.partitions);
}

answerParent({ open, together, flood, work, createTopic }, () => Promise.resolve());
