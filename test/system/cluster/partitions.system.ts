/** Three real servers under load on a network that is cut in different ways. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { makeFolder } from "../../support/program.ts";
import { skipUnless } from "../../support/require.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { Appender, History } from "../support/history.ts";
import { endAlike } from "../support/leader-kills.ts";
import { Network, networkNamespaces } from "../support/netns.ts";

const PLACES = [0, 1, 2] as const;
const LOOK_MS = 20;
const PATIENCE_MS = 30_000;
/** A few elections may occur on a busy machine. An unstable leadership has far more. */
const TERMS_MAX = 4;
/** Sequential appends, which take long enough for many elections. */
const MANY = 50;
/** A lost packet delays a heartbeat by a third of a second or more. */
const SLOW = { bytesPerSecond: 200_000, waitMsMax: 200, lossPercent: 3 };

test(
  "three servers on a network that is cut lose no acknowledged record, and keep one log",
  skipUnless(networkNamespaces(), "root that may create network namespaces, nftables"),
  async (t) => {
    const network = new Network(3);
    t.after(() => network[Symbol.dispose]());
    await using cluster = await ClusterProcesses.start({ folder: makeFolder(t), network });
    const history = new History();
    const { addresses } = cluster;
    const client = Appender.everywhere(history, addresses, "everywhere");
    const at = addresses.map((address, i) => Appender.through(history, address, `at-${i}`));
    const appenders = [client, ...at];
    t.after(() => Promise.allSettled(appenders.map((appender) => appender[Symbol.asyncDispose]())));
    const through = (place: number): Appender => at[place] ?? assert.fail();
    const lost: string[] = [];

    /** The leader and the two followers. */
    const roles = async (): Promise<[number, number, number]> => {
      const leader = await cluster.leader();
      return [leader, (leader + 1) % 3, (leader + 2) % 3];
    };
    const anotherLeader = async (old: number): Promise<void> => {
      const end = performance.now() + PATIENCE_MS;
      while ((await cluster.leader()) === old) {
        assert.ok(performance.now() < end, "the majority elects no leader");
        await sleep(LOOK_MS);
      }
    };
    const heal = async (): Promise<void> => {
      network.heal();
      await Promise.all(appenders.map((appender) => appender.progress()));
    };
    /** Later steps would only repeat the failure of an earlier one. */
    const step = async (name: string, work: (t: TestContext) => Promise<void>): Promise<void> => {
      let isDone = false;
      await t.test(name, async (t) => {
        await work(t);
        isDone = true;
      });
      assert.ok(isDone, name);
    };
    const termsSince = (now: number): number =>
      new Set(client.attempts.filter(({ invokedAt }) => invokedAt > now).map(({ term }) => term))
        .size;

    await Promise.all(appenders.map((appender) => appender.progress()));

    await step(
      "a leader in a minority acknowledges nothing, and the majority continues",
      async () => {
        const [old, ...others] = await roles();
        await using direct = cluster.only(old);
        // The client connects and registers its producer before the cut, so that the next append reaches the log.
        const first = "before the cut";
        await history.append(first, false, () => direct.produce({ value: Buffer.from(first) }));
        for (const other of others) network.cut(old, other);
        const since = history.now;
        const value = "of the minority";
        const { outcome } = await history.append(value, false, () =>
          direct.produce({ value: Buffer.from(value) }),
        );
        assert.equal(outcome, "info", "it was accepted, and its outcome is unknown");
        lost.push(value);
        await anotherLeader(old);
        await client.progress(MANY);
        const taken = through(old).attempts.filter(
          (attempt) => attempt.invokedAt > since && attempt.outcome === "ok",
        );
        assert.deepEqual(taken, []);
        await heal();
        assert.notEqual(await cluster.leader(), old, "it follows");
      },
    );

    for (const what of [
      "the leader's outgoing messages",
      "the leader's incoming messages",
    ] as const) {
      await step(`${what} are lost: another server becomes the leader`, async () => {
        const [old, ...others] = await roles();
        for (const other of others) {
          if (what === "the leader's outgoing messages") network.cut(old, other, "one");
          else network.cut(other, old, "one");
        }
        await anotherLeader(old);
        await client.progress(MANY);
        await heal();
      });
    }

    await step("a follower that only the leader cannot reach causes no elections", async () => {
      const [leader, follower] = await roles();
      const since = history.now;
      network.cut(leader, follower);
      await client.progress(MANY);
      assert.ok(termsSince(since) <= TERMS_MAX, `${termsSince(since)} terms`);
      await heal();
    });

    await step(
      "a server that was killed while it was partitioned is detected as gone, and returns",
      async () => {
        const [leader, gone, other] = await roles();
        for (const place of [leader, other]) network.cut(gone, place);
        const before = cluster.server(leader).stderr.length;
        // The other servers get no packet about the end of its connections.
        await cluster.end(gone, "SIGKILL");
        await cluster.server(leader).says(/"peer\.connection-ended"/, before);
        network.heal();
        await cluster.run(gone);
        await heal();
      },
    );

    await step("slow links that lose packets do not stop the cluster or its leader", async (t) => {
      const since = history.now;
      for (const place of PLACES) network.slow(place, SLOW);
      await client.progress(MANY);
      t.diagnostic(`${termsSince(since)} terms in ${MANY} sequential appends`);
      assert.ok(termsSince(since) <= TERMS_MAX, `${termsSince(since)} terms`);
      await heal();
    });

    await Promise.all(appenders.map((appender) => appender[Symbol.asyncDispose]()));
    assert.deepEqual(
      client.attempts.filter(({ outcome }) => outcome !== "ok"),
      [],
      "a client with all addresses has lost nothing",
    );
    await cluster.untilEven();
    for (const place of PLACES) {
      await using only = cluster.only(place);
      const values = await history.drain(only);
      for (const value of lost) assert.ok(!values.includes(value), `${value} is in the log`);
    }
    history.check();
    const { length: asked } = history.operations;
    t.diagnostic(`${asked} attempts, ${client.attempts.length} of them with all addresses`);
    await endAlike(cluster);
  },
);
