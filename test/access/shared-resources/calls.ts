/** The rows of `shared-resources.slow.test.ts` for connections, calls, logins and backups. */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { CommandSender } from "../../../src/agent/methods/command-sender.ts";
import { ConnectionShares } from "../../../src/agent/connection-shares.ts";
import { ConnectionSlots } from "../../../src/cluster/transport/index.ts";
import * as agentLimits from "../../../src/agent/limits.ts";
import * as baseLimits from "../../../src/base/limits.ts";
import * as authLimits from "../../../src/server/auth/limits.ts";
import { Passwords } from "../../../src/server/auth/sasl.ts";
import { userLine, Users } from "../../../src/server/auth/users.ts";
import { ProglogError } from "../../../src/base/index.ts";
import { bytes } from "../../../src/groups/consumers/driver/testing/rig.ts";
import { Allocation, Pool } from "../../../src/protocols/kafka/memory-pool.ts";
import { kafkaElementsPerTurn } from "../../../src/protocols/kafka/limits.ts";
import { mapElements } from "../../../src/protocols/kafka/requests/elements.ts";
import { Meter, shortSteps } from "../../../src/server/service/index.ts";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { KafkaMemory } from "../../../src/protocols/kafka/request-memory.ts";
import { ManualClock } from "../../log/manual-clock.ts";
import { startServer } from "../../support/server.ts";
import {
  accountOf,
  fillThenServe,
  from,
  FULL,
  ignore,
  isAnonymous,
  isBeforeLogin,
  KiB,
  LEADER,
  MiB,
  needsClientIds,
  needsFreeSlot,
  Order,
  times,
} from "./loads.ts";
import type { Resource } from "./loads.ts";

export const CALLS: Readonly<Record<string, Resource>> = {
  connections: {
    only: needsClientIds,
    limits: ["connections"],
    run: async (observer) => {
      const shares = new ConnectionShares(new ConnectionSlots(64), observer);
      const sockets = times(64, () => new PassThrough());
      let next = 0;
      fillThenServe((name) => {
        const { subject, clientId = "" } = from(name);
        const socket = sockets[next++] as PassThrough;
        return shares.open(socket, subject) && shares.identify(socket, clientId);
      }, 63);
      for (const socket of sockets) socket.destroy();
      await nextTurn();
      assert.equal(shares.open(new PassThrough(), from("alice").subject), true);
    },
  },
  "running calls, each on a connection of its own": {
    sources: ["server/service/memory/meter.ts", "server/service/memory/meter.ts"],
    only: needsClientIds,
    run: () => {
      const meter = new Meter({ callsBytesMax: 1_000 * KiB });
      fillThenServe((subject) => accountOf(meter, subject).begin(KiB), 1_000);
    },
  },
  "running calls on one connection": {
    run: () => {
      const meter = new Meter({ callsBytesMax: 1_000 * KiB });
      const ofAlice = accountOf(meter, "alice");
      fillThenServe(
        (name) => (name === "alice" ? ofAlice : accountOf(meter, name)).begin(KiB),
        1_000,
      );
    },
  },
  "short steps of requests": {
    run: async () => {
      const order = await new Order().race(
        100,
        (name) => new Promise<void>((step) => shortSteps.defer(from(name), step)),
      );
      order.bobFollowsAtMost(1);
    },
  },
  "memory of Kafka's fetch sessions": {
    sources: ["protocols/kafka/request-memory.ts"],
    run: () => {
      const memory = new KafkaMemory(new Meter({ bytesMax: 100 * MiB }));
      fillThenServe((name) => {
        const sender = from(name);
        const fits = memory.makeSpaceForSession(sender, KiB);
        if (fits) memory.sessions.add(sender, KiB);
        return fits;
      }, 100 * KiB);
    },
  },
  "memory of requests and answers, spread over many connections": {
    only: needsClientIds,
    run: () => {
      const meter = new Meter({ bytesMax: 100 * KiB });
      const cut = new Set<string>();
      const hold = (subject: string, size: number): void =>
        accountOf(meter, subject, () => cut.add(subject)).hold(size);
      hold("bob", 10 * KiB);
      times(200, () => hold("alice", KiB));
      assert.deepEqual([...cut], ["alice"]);
    },
  },
  "memory of Kafka's requests": {
    run: async () => {
      const pool = new Pool(3 * MiB, { free: Infinity }, ignore);
      const order = await new Order().race(20, async (subject) => {
        const allocation = new Allocation();
        if (!pool.tryTake(allocation, MiB)) await pool.wait(allocation, MiB, from(subject));
        setImmediate(() => pool.release(allocation));
      });
      order.bobFollowsAtMost(3);
    },
  },
  "long steps of Kafka's requests": {
    run: async () => {
      const elements = times(kafkaElementsPerTurn + 1, Number);
      const order = await new Order().race(80, (subject) =>
        mapElements({ sender: from(subject) }, elements, Number),
      );
      order.bobFollowsAtMost(1);
    },
  },
  "checks of passwords": {
    sources: ["server/auth/sasl.ts"],
    only: isBeforeLogin,
    limits: ["password_checks"],
    run: async (observer) => {
      const lines = [await userLine("alice", "a"), await userLine("bob", "b")];
      const value = Users.parse(lines.join("\n"), "users");
      // The rest of the load should not keep the processor busy.
      for (const keys of Object.values(value.find("alice")?.keys ?? {})) {
        Object.assign(keys, { iterations: 1 });
      }
      const passwords = new Passwords({ value, version: 1, onChange: () => ignore }, observer);
      const order = await new Order().race(authLimits.passwordChecksWaitingMax, (subject) => {
        const login = passwords.begin("PLAIN").next(bytes(`\0${subject}\0b`));
        if (subject === "bob") return login;
        return login.catch((caught: unknown) => {
          const error = caught as Error;
          if (error.message.includes("too many")) throw new ProglogError("RESOURCE_EXHAUSTED", "");
        });
      });
      order.bobFollowsAtMost(2);
    },
  },
  "commands that a follower forwards": {
    only: needsFreeSlot,
    limits: ["forwarded_commands"],
    run: async (observer) => {
      const clock = new ManualClock();
      const slow: (() => void)[] = [];
      const call = (_to: unknown, _method: unknown, payload: Uint8Array) =>
        new Promise<Uint8Array>((resolve) => {
          if (payload.length === "bob".length) resolve(payload);
          else slow.push(() => resolve(payload));
        });
      const sender = new CommandSender({ call }, clock, observer);
      const send = (subject: string) => sender.send(LEADER, bytes(subject), from(subject), 60_000);
      const order = new Order();
      const load = times(2_000, () => order.note("alice", send("alice")));
      await assert.rejects(send("alice"), FULL);
      await send("bob");
      clock.advance(baseLimits.controlTimeoutMs);
      for (const answer of slow) answer();
      await Promise.all(load);
      await nextTurn();
      assert.deepEqual([order.served.length, slow.length], [24, 24], "refused ones are not sent");
    },
  },
  "commands that a follower forwards, in turn": {
    limits: ["forwarded_commands"],
    sources: ["agent/methods/command-sender.ts"],
    run: async (observer) => {
      const sender = new CommandSender(
        { call: () => nextTurn(bytes("")) },
        new ManualClock(),
        observer,
      );
      const order = await new Order().race(2_000, (name) =>
        sender.send(LEADER, bytes(""), from(name), 60_000),
      );
      order.bobFollowsAtMost(agentLimits.forwardedCommandsMax + 1);
    },
  },
  backups: {
    limits: ["backups"],
    only: isAnonymous,
    run: async (observer, t) => {
      const { rpcAddress: address } = await startServer(t, {}, { observer });
      await using alice = new ClusterClient(address, { clientId: from("alice").clientId });
      await using bob = new ClusterClient(address, { clientId: from("bob").clientId });
      const backups = times(2, () => alice.backupReader());
      for (const backup of backups) await backup.barrier();
      await assert.rejects(alice.backupReader().barrier(), FULL);
      await bob.backupReader().barrier();
      await using carol = new ClusterClient(address, { clientId: from("carol").clientId });
      await assert.rejects(carol.backupReader().barrier(), FULL, "the reserve is one backup");
    },
  },
};
