/** The ports count calls for their subjects, and the operator learns of a limit in three ways. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { Agent, get } from "node:https";
import { test } from "node:test";
import { createSecureContext } from "node:tls";
import { Client, credentials, status } from "@grpc/grpc-js";
import { FEATURE_LEVEL_MAX } from "../../src/base/index.ts";
import { BACKUP_METHODS, encodeBackupRequest } from "../../src/api/codecs/index.ts";
import { issueCertificate } from "../../src/server/auth/index.ts";
import type { ServerStatus } from "../../src/base/index.ts";
import { RawProducer, TOPIC } from "../kafka/raw-producer.ts";
import { startGuarded } from "../support/guarded-cluster.ts";
import { TLS_CHANNEL_OPTIONS } from "../support/credentials.ts";

const POLICY = ["root", "alice", "bob"]
  .flatMap((name) => ["produce", "consume", "backup"].map((action) => `p, ${name}, *, ${action}`))
  .concat("p, root, *, administer")
  .join("\n");

test("limits of a server refuse or drop for one subject, and say so", async (t) => {
  const { cluster, authority, events, as } = await startGuarded(t, POLICY);
  const { rpcAddress } = await cluster.untilLed();
  const root = await as("root");
  await root.http(`POST /v1/topics?topic=${TOPIC}`, { partitions: 1_024 });
  const pemOf = async (name: string) => ({
    ca: authority.cert,
    ...(await issueCertificate({ authority, kind: "client", name })),
  });
  const alice = await pemOf("alice");
  const bob = await pemOf("bob");

  async function assertReported(limit: string, verb: string): Promise<void> {
    const logged = events.filter(
      (each) => each.event === "limit.reached" && each["limit"] === limit,
    );
    assert.deepEqual(
      logged.map((each) => each["subject"]),
      ["alice"],
    );
    const metric = new RegExp(`^proglog_limit_reached_total\\{.*limit="${limit}".*\\} [1-9]`, "m");
    assert.match((await root.http("GET /metrics")).text, metric);
    const { warnings } = JSON.parse((await root.http("GET /v1/status")).text) as ServerStatus;
    const said = new RegExp(
      `has ${verb} [^.]+ because the ${limit} limit was reached, most recently for client alice`,
    );
    assert.match(warnings.map(({ message }) => message).join("\n"), said);
    assert.match((await root.control("GetStatus")).text, said);
  }

  await t.test("streams of whole topics", async (t) => {
    const follow = async (pem: typeof alice): Promise<number | undefined> => {
      const agent = new Agent({ secureContext: createSecureContext(pem) });
      t.after(() => agent.destroy());
      const url = `https://${rpcAddress}/v1/records?topic=${TOPIC}&partition=all&follow=true`;
      const [response] = (await once(get(url, { agent }), "response")) as [IncomingMessage];
      return response.on("error", () => undefined).statusCode;
    };
    // The principal's share has room for 36 streams. Each has its own connection, so they can also use the reserve.
    const statuses = await Promise.all(Array.from({ length: 42 }, () => follow(alice)));
    const rejected = statuses.filter((each) => each !== 200);
    assert.deepEqual(new Set(rejected), new Set([429]));
    assert.ok(rejected.length <= 42 - 36, `${rejected.length} were rejected`);
    assert.equal(await follow(bob), 200);
    await assertReported("waiting_reads", "rejected");
  });

  await t.test("backups", async (t) => {
    const begin = ({ ca, key, cert }: typeof alice): Promise<status> => {
      const tls = credentials.createSsl(Buffer.from(ca), Buffer.from(key), Buffer.from(cert));
      const channel = new Client(rpcAddress, tls, TLS_CHANNEL_OPTIONS);
      const asItIs = (bytes: Buffer): Buffer => bytes;
      const call = channel.makeBidiStreamRequest(BACKUP_METHODS.Backup.path, asItIs, asItIs);
      t.after(() => {
        call.cancel();
        channel.close();
      });
      call.write(encodeBackupRequest({ kind: "barrier", featureLevelMax: FEATURE_LEVEL_MAX }));
      return new Promise((resolve) => {
        call.on("data", () => resolve(status.OK));
        call.on("error", ({ code }: { code: status }) => resolve(code));
      });
    };
    // A principal has two backups, and a reserve of one for another connection.
    for (let count = 0; count < 3; count++) assert.equal(await begin(alice), status.OK);
    assert.deepEqual(
      [await begin(alice), await begin(bob)],
      [status.RESOURCE_EXHAUSTED, status.OK],
    );
    await assertReported("backups", "rejected");
  });

  await t.test("transactional ids", async () => {
    const quiet = await RawProducer.start((await as("alice")).kafka, "quiet");
    const gone = await RawProducer.start((await as("alice")).kafka, "gone");
    gone.client[Symbol.dispose]();
    const { kafka } = await as("alice");
    const dropped = (): unknown =>
      events.find((each) => each["dropped"] !== undefined)?.["dropped"];
    for (let at = 0; dropped() === undefined; at += 100) {
      assert.ok(at < 10_000, "the table has a limit");
      const ids = Array.from({ length: 100 }, (_, more) => `${at + more}`.padEnd(512, "x"));
      await Promise.all(ids.map((id) => RawProducer.start(kafka, id)));
    }
    assert.equal(dropped(), "0".padEnd(512, "x"));
    await quiet.send("still known");
    await assertReported("transactional_ids", "dropped");
  });
});
