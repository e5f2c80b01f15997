/**
 * The Java client and franz-go, with their default fetch settings, in incremental fetch sessions. The three
 * servers run in this process, so that the test can see each Fetch and cause memory pressure.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { startWithLongFetches } from "../../../src/clients/test-server/testing/long-fetches.ts";
import type { KafkaCall } from "../../../src/protocols/kafka/call.ts";
import { KAFKA_ERROR } from "../../../src/protocols/kafka/errors.ts";
import { FetchSession } from "../../../src/protocols/kafka/fetch/session.ts";
import { leaveFreeMemory } from "../../kafka/raw-consumer.ts";
import { until } from "../../support/until.ts";
import { needsClients } from "./kafka-clients.ts";
import { GroupRun } from "./kafka-group-run.ts";
import type { ProgramMember } from "./kafka-members.ts";

const PARTITIONS = 8;
const KILLS = 2;
/** A session has proved itself after this many incremental fetches. */
const EPOCH_MIN = 5;

type ClientName = "java" | "franz-go";

interface SeenFetch {
  readonly session: FetchSession;
  readonly epoch: number;
  readonly errorCode: number;
  readonly hasSession: boolean;
  readonly forgotten: readonly number[];
  /** The partitions that it lists with offset 0. */
  readonly fromStart: readonly number[];
}

interface Group {
  readonly name: ClientName;
  readonly run: GroupRun;
  readonly member: ProgramMember;
  readonly fetches: readonly SeenFetch[];
}

test(
  "clients in fetch sessions miss and repeat no record",
  needsClients("java", "franz-go"),
  async (t) => {
    const fetches = observeFetches(t);
    await using server = await startWithLongFetches({
      replicas: 3,
      settings: { kafkaCreateTopics: false },
    });
    const options = { client: server.client(), servers: server.kafka, partitions: PARTITIONS };
    await using java = await GroupRun.start({ ...options, name: "java" });
    await using franz = await GroupRun.start({ ...options, name: "franz-go" });
    const join = async (name: ClientName, run: GroupRun): Promise<Group> => {
      return { name, run, member: await run.join(name), fetches: fetches[name] };
    };
    const groups = await Promise.all([join("java", java), join("franz-go", franz)]);
    const inBoth = async (action: (group: Group) => Promise<void>): Promise<void> => {
      await Promise.all(groups.map(action));
    };
    // Each phase continues with the groups of the previous one, so it would time out after a failure.
    let hasFailed = false;
    const step = (title: string, run: () => Promise<void>): Promise<void> =>
      t.test(title, { skip: hasFailed && "an earlier phase has failed" }, async () => {
        hasFailed = true;
        await run();
        hasFailed = false;
      });
    const phase = (title: string, disturb: () => Promise<void>): Promise<void> =>
      step(title, async () => {
        await disturb();
        await inBoth(verify);
      });

    await inBoth(verify);
    for (let kill = 1; kill <= KILLS; kill++) {
      await phase(`leader kill ${kill}`, () => server.failover());
    }
    await phase("rebalances", () => inBoth(rebalance));
    await phase("a paused partition", () => inBoth(pause));
    await phase("eviction", () => inBoth(evict));
    await phase("a recreated topic", () => inBoth(recreate));
    // This comes last, because franz-go never asks a broker again that has declined a session.
    await step("full fetches while memory is low", async () => {
      using _pressure = leaveFreeMemory(1 / 8);
      await inBoth(fallBack);
    });
  },
);

function observeFetches(t: TestContext): Record<ClientName, SeenFetch[]> {
  const fetches: Record<ClientName, SeenFetch[]> = { java: [], "franz-go": [] };
  const begin = Reflect.get(FetchSession.prototype, "begin");
  const observed: typeof begin = async function (this: FetchSession, request, call) {
    const result = await begin.call(this, request, call);
    const { clientId } = call as KafkaCall;
    fetches[clientId === "kgo" ? "franz-go" : "java"].push({
      session: this,
      epoch: request.sessionEpoch,
      errorCode: typeof result === "number" ? result : KAFKA_ERROR.none,
      hasSession: typeof result !== "number" && result.sessionId !== 0,
      forgotten: request.forgottenTopicsData.flatMap(({ partitions }) => partitions),
      fromStart: request.topics
        .flatMap(({ partitions }) => partitions)
        .filter(({ fetchOffset }) => fetchOffset === 0)
        .map(({ partition }) => partition),
    });
    return result;
  };
  t.mock.method(FetchSession.prototype, "begin", observed);
  return fetches;
}

/** Resolves when the client sends such a fetch from now on. */
function untilFetch(
  { name, fetches }: Group,
  what: string,
  matches: (fetch: SeenFetch) => boolean,
): Promise<void> {
  const { length } = fetches;
  return until(() => fetches.slice(length).some(matches), `${name} sent no fetch ${what}`);
}

/** Checks that the member uses a session, and that each record so far is processed once. */
async function verify(group: Group): Promise<void> {
  const { run, member } = group;
  await run.untilShared(member);
  await untilFetch(
    group,
    "in a session",
    ({ hasSession, epoch }) => hasSession && epoch >= EPOCH_MIN,
  );
  await run.complete();
  run.assertOnce();
  run.writer.resume();
}

async function rebalance({ name, run, member }: Group): Promise<void> {
  const second = await run.join(name);
  await run.untilShared(member, second);
  await second.leave();
}

async function pause(group: Group): Promise<void> {
  const { run, member } = group;
  const forgetting = untilFetch(group, "that forgets partition 0", ({ forgotten }) =>
    forgotten.includes(0),
  );
  await Promise.all([member.setPaused([0]), forgetting]);
  const { length } = member.records;
  await run.until(
    "records of other partitions",
    () => member.records.length > length + 5 * PARTITIONS,
  );
  assert.deepEqual(
    member.records.slice(length).filter(([partition]) => partition === 0),
    [],
  );
  await member.setPaused([]);
}

async function evict(group: Group): Promise<void> {
  const { session } = group.fetches.at(-1) ?? assert.fail();
  // A session can be evicted only between two fetches.
  const end = session.end.bind(session);
  session.end = () => {
    session.end = end;
    end();
    session.evict();
  };
  await untilFetch(
    group,
    "in an evicted session",
    ({ errorCode }) => errorCode === KAFKA_ERROR.unknownFetchSession,
  );
}

async function fallBack(group: Group): Promise<void> {
  const { run, member } = group;
  await untilFetch(
    group,
    "without a session",
    ({ epoch, hasSession }) => epoch <= 0 && !hasSession,
  );
  await run.untilShared(member);
  await run.complete();
  run.assertOnce();
}

async function recreate({ name, run, member, fetches }: Group): Promise<void> {
  const count = await run.complete();
  // A commit that is still in flight would fail, and end the Java member.
  const committed = (): number =>
    [...member.committed.values()].reduce((sum, next) => sum + next, 0);
  if (name === "java") await run.until("all records committed", () => committed() === count);
  run.assertOnce();
  const { length } = fetches;
  // The Java client keeps its offsets until they are out of range, so the new topic stays empty until then.
  const hasReset = (): boolean =>
    new Set(fetches.slice(length).flatMap(({ fromStart }) => fromStart)).size === PARTITIONS;
  await run.recreateTopic(() => until(hasReset, `${name} did not reset its offsets`));
}
