/** The rows of `shared-resources.slow.test.ts` for appends, producers and schemas. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { setImmediate as nextTurn } from "node:timers/promises";
import { encodeBatch, ProglogError, seededRandom, systemClock } from "../../../src/base/index.ts";
import type { Sender } from "../../../src/base/index.ts";
import { inflateInChunks } from "../../../src/storage/compression/index.ts";
import { InFlightAppends } from "../../../src/server/service/memory/in-flight-appends.ts";
import { InflationBacklog } from "../../../src/cluster/replica/appends/ordered-appends.ts";
import { decodeForwardRequest } from "../../../src/cluster/replica/forward/codec.ts";
import { Forwarder } from "../../../src/cluster/replica/forward/sender.ts";
import type { LocalReplica } from "../../../src/cluster/replica/forward/sender.ts";
import { ProducerTable } from "../../../src/cluster/replica/producers/producers.ts";
import { withReplica } from "../../../src/cluster/replica/testing/sole-voter.ts";
import { waitingChangesMax } from "../../../src/schemas/registry/limits.ts";
import { RegistryStore } from "../../../src/schemas/registry/store.ts";
import { Threads } from "../../../src/schemas/formats/thread/threads.ts";
import { waitingJobsMax } from "../../../src/schemas/formats/limits.ts";
import {
  beyond,
  fillThenServe,
  from,
  FULL,
  gunzipInStartOrder,
  ignore,
  isStored,
  KiB,
  LEADER,
  MiB,
  never,
  Order,
  overfill,
  times,
} from "./loads.ts";
import type { Resource } from "./loads.ts";

export const APPENDS: Readonly<Record<string, Resource>> = {
  "unanswered bytes of produce streams": {
    sources: ["server/service/memory/in-flight-appends.ts"],
    run: () => {
      const inFlight = new InFlightAppends();
      fillThenServe(
        (subject) => inFlight.admits(from(subject), MiB) && inFlight.add(from(subject), MiB),
        100,
      );
    },
  },
  "appends that wait on the leader": {
    sources: ["cluster/replica/appends/pending-appends.ts"],
    limits: ["pending_appends"],
    run: (observer) =>
      withReplica(
        async (replica) => {
          const value = new Uint8Array(900 * KiB);
          const order = await new Order().race(40, (subject) =>
            replica.appends.append({ value }, { origin: from(subject) }),
          );
          order.bobFollowsAtMost(1);
        },
        { observer },
      ),
  },
  "appends that a follower forwards": {
    limits: ["pending_appends"],
    run: async (observer) => {
      const order = new Order();
      const forwarder = new Forwarder({
        local: {
          decides: false,
          leader: LEADER,
          consensus: { term: 1 },
        } as LocalReplica,
        ask: (_leader, payload, { onWritten }) => {
          onWritten?.();
          order.served.push(
            ...decodeForwardRequest(payload).appends.map(({ expectedOffset }) =>
              expectedOffset === 1 ? "bob" : "alice",
            ),
          );
          return never();
        },
        clock: systemClock,
        random: seededRandom(1),
        observer,
        schedule: setImmediate,
      });
      const batch = encodeBatch([{ value: new Uint8Array(900 * KiB) }], { nowMs: 0 });
      for (const subject of [...times(40, () => "alice"), "bob"]) {
        const options = { origin: from(subject), expectedOffset: subject === "bob" ? 1 : 0 };
        void order.note(subject, forwarder.appendBatch(batch, options));
      }
      await nextTurn();
      order.bobFollowsAtMost(1);
    },
  },
  "compressed appends that wait, each on a connection of its own": {
    sources: ["cluster/replica/appends/ordered-appends.ts"],
    run: () => {
      const backlog = new InflationBacklog();
      const content = { kind: "record", record: { value: new Uint8Array(MiB) } } as const;
      fillThenServe((subject) => backlog.enter({}, content, from(subject)) !== undefined, 100);
    },
  },
  "threads that decompress appends": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const block = gzipSync("x");
      const order = await new Order().race(20, (subject) =>
        inflateInChunks(block, { bytesMax: 1, take: ignore, sender: from(subject) }),
      );
      order.bobFollowsAtMost(3);
    },
  },
  "idempotent producers": {
    only: isStored,
    limits: ["producers"],
    run: (observer) =>
      withReplica(
        async (replica) => {
          const create = (subject: string) =>
            replica.appends.createProducer("", undefined, from(subject));
          const stamp = { ...(await create("bob")), sequence: 0 };
          await Promise.all(times(10, () => create("alice")));
          await replica.appends.append({ value: null }, { stamp, origin: from("bob") });
        },
        { observer, producers: new ProducerTable(4, 1) },
      ),
  },
  "transactional ids, and open transactions": {
    only: isStored,
    limits: ["transactional_ids", "open_transactions"],
    run: (observer) =>
      withReplica(
        async ({ transactions }) => {
          const init = async (subject: string, transactionalId: string) => {
            const call = { origin: from(subject) };
            const producer = await transactions.init({ transactionalId, timeoutMs: 900_000 }, call);
            return (size: number) =>
              transactions.addOffsets(
                { transactionalId, producer, entry: new Uint8Array(size), opens: true },
                call,
              );
          };
          const ofBob = await init("bob", "quiet");
          const ofAlice = await Promise.all(
            times(4_000, (at) => init("alice", `${at}`.padEnd(512))),
          );
          await assert.rejects(Promise.all(ofAlice.slice(-5).map((add) => add(500 * KiB))), FULL);
          await ofBob(100 * KiB);
        },
        { observer },
      ),
  },
  "changes of schemas": {
    limits: ["schema_changes"],
    sources: ["schemas/registry/store.ts"],
    run: async (observer) => {
      const store = new RegistryStore({ topics: { readBarrier: never }, observer } as never);
      const change = (sender: Sender) =>
        store.change({ client: sender.subject, sender, signal: undefined, title: "" }, () =>
          assert.fail(),
        );
      void change({ subject: "holder" });
      await overfill(waitingChangesMax, (name) => change(from(name)));
    },
  },
  "checks against schemas": {
    limits: ["schema_checks"],
    sources: ["schemas/formats/thread/threads.ts", "schemas/formats/thread/threads.ts"],
    run: async (observer) => {
      await using threads = new Threads(observer);
      // A job is cancelled when it gets its slot, so that no thread has to start.
      const signal = AbortSignal.abort(new ProglogError("CANCELLED", "cancelled"));
      const order = await new Order().race(beyond(waitingJobsMax) + 3, (name) => {
        const sender = from(name);
        const job = threads.use({ client: sender.subject, sender, topic: "t", signal }, never);
        return job.catch((error: unknown) => {
          if (ProglogError.from(error).code !== "CANCELLED") throw error;
        });
      });
      order.bobFollowsAtMost(2);
    },
  },
};
