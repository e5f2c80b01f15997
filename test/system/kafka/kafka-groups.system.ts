/** Consumer groups of Kafka's clients: members join, leave, restart and die. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import type { TestServer } from "../../../src/clients/test-server/index.ts";
import { makeFolder } from "../../support/program.ts";
import { needsClients } from "./kafka-clients.ts";
import { killCoordinators } from "./kafka-coordinator-kills.ts";
import { GroupRun } from "./kafka-group-run.ts";
import type { GroupClientName } from "./kafka-group-run.ts";

const PARTITIONS = 4;
/** Members wait most of the time; the limit keeps their starts from delaying each other. */
const AT_ONCE = 5;
/** The shortest that the server allows. */
const SHORT_SESSION_MS = 6_000;
/** `npm run prove -- kafka-groups` has more. */
const KILLS = 3;

const LIBRARIES = ["kafkajs", "platformatic"] as const;
const PROGRAMS = ["java", "confluent", "aiokafka", "franz-go", "sarama", "kcat"] as const;
/** The clients with cooperative rebalances and static members in our programs. */
const COMPLETE = ["java", "confluent"] as const;

describe("consumer groups", { concurrency: AT_ONCE }, () => {
  let server: TestServer;

  before(async () => {
    server = await startTestServer();
  });
  after(async () => {
    await server.close();
  });

  const start = (name: string): Promise<GroupRun> =>
    GroupRun.start({
      ...{ client: server.client(), servers: server.kafka },
      ...{ name, partitions: PARTITIONS },
    });

  const needsOf = (client: GroupClientName): { skip?: string } =>
    client === "kafkajs" || client === "platformatic" ? {} : needsClients(client);

  test(
    `${KILLS} killed leaders lose no answered commit, and start no rebalance`,
    needsClients(...COMPLETE),
    async (t) => {
      const { records, commits, gapsMs } = await killCoordinators(makeFolder(t), KILLS);
      t.diagnostic(
        `${KILLS} kills; ${records} records processed once, ${commits} answered commits; ` +
          `${(gapsMs.at(-1) ?? 0).toFixed(0)} ms at most until all members had commits of the next leader`,
      );
    },
  );

  for (const client of COMPLETE) {
    test(
      `${client}: the partitions of a killed member move when its session ends`,
      needsOf(client),
      async () => {
        await using group = await start(`${client}-killed`);
        const sessionTimeoutMs = SHORT_SESSION_MS;
        // The first member assigns the partitions, so one of the clients loses that one.
        const isFirst = client === "java";
        const first = await group.join(client, isFirst ? { sessionTimeoutMs } : {});
        await group.untilShared(first);
        const second = await group.join(client, isFirst ? {} : { sessionTimeoutMs });
        await group.untilShared(first, second);
        const [killed, other] = isFirst ? [first, second] : [second, first];
        await killed.kill();
        await group.untilShared(other);
        const count = await group.complete();
        // What the killed member has committed is not processed again.
        for (const number of group.repeated) {
          const partition = number % PARTITIONS;
          const offset = Math.floor(number / PARTITIONS);
          assert.ok(offset >= (killed.committed.get(partition) ?? 0), `${number} was committed`);
        }
        await other.leave();
        await group.assertCommitted(count);
      },
    );

    test(
      `${client}: a static member restarts without a rebalance for the other one`,
      needsOf(client),
      async () => {
        await using group = await start(`${client}-static`);
        const leader = await group.join(client, { instanceId: "a" });
        await group.untilShared(leader);
        const follower = await group.join(client, { instanceId: "b" });
        await group.untilShared(leader, follower);
        const { changes } = follower;
        const ofFollower = new Set(follower.partitions);

        await leader.kill();
        const secondLeader = await group.join(client, { instanceId: "a" });
        await group.untilShared(secondLeader, follower);
        assert.deepEqual(secondLeader.partitions, leader.partitions);
        assert.equal(follower.changes, changes);
        const changesOfLeader = secondLeader.changes;

        // A static member that ends in the usual way does not leave the group.
        await follower.leave();
        const secondFollower = await group.join(client, { instanceId: "b" });
        await group.untilShared(secondLeader, secondFollower);
        assert.deepEqual(secondFollower.partitions, ofFollower);
        assert.equal(secondLeader.changes, changesOfLeader);
        await group.complete();
      },
    );

    test(
      `${client}: members keep the partitions that do not move, with cooperative rebalances`,
      needsOf(client),
      async () => {
        await using group = await start(`${client}-cooperative`);
        const first = await group.join(client, { isCooperative: true });
        await group.untilShared(first);
        const second = await group.join(client, { isCooperative: true });
        await group.untilShared(first, second);
        assert.deepEqual(new Set(first.revoked), second.partitions);
        await first.leave();
        await group.untilShared(second);
        assert.deepEqual(second.revoked, []);
        const count = await group.complete();
        await second.leave();
        group.assertOnce();
        await group.assertCommitted(count);
      },
    );
  }

  for (const client of [...PROGRAMS, ...LIBRARIES]) {
    test(
      `${client}: members share the partitions, and one that leaves hands its own over`,
      needsOf(client),
      async () => {
        await using group = await start(client);
        // This client has no callback before it gives partitions back, so its last commit can be late.
        // After a rebalance, it can read records twice: it gets some before it looks for the committed offset.
        const isExact = client !== "platformatic";
        // kcat counts a record as read before it prints it, and does not print it if it has to end.
        const mustFinish = !isExact || client === "kcat";
        const first = await group.join(client);
        await group.untilShared(first);
        if (mustFinish) await group.complete();
        const second = await group.join(client);
        await group.untilShared(first, second);
        if (mustFinish) await group.complete();
        await first.leave();
        await group.untilShared(second);
        const count = await group.complete();
        await second.leave();
        if (isExact) group.assertOnce();
        await group.assertCommitted(count);
      },
    );
  }
});
