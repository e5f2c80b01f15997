/** What happens to the open calls of HTTP and gRPC when their token ends. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import type { TestContext } from "node:test";
import type { ServiceError } from "@grpc/grpc-js";
import {
  CLUSTER_METHODS,
  CONTROL_METHODS,
  encodeConsumeRequest,
  fromServiceError,
  LOG_METHODS,
} from "../../src/api/codecs/index.ts";
import { Deferred } from "../../src/base/index.ts";
import { ClusterLog } from "../../src/cluster/replica/index.ts";
import { LeaderMethods } from "../../src/agent/methods/leader-methods.ts";
import { connectionTokenChecksMax } from "../../src/server/auth/limits.ts";
import { ProviderKeys } from "../../src/server/auth/tokens/provider-keys.ts";
import { VerifiedToken } from "../../src/server/auth/tokens/verified-token.ts";
import { produceRequest } from "../support/log-server.ts";
import { until } from "../support/until.ts";
import { asBytes, channelOf, headersOf, metadataOf, startWithTokens } from "./token-protocols.ts";

const POLICY = ["produce", "consume", "administer"]
  .map((act) => `p, jwt:shop, *, ${act}\n`)
  .join("");
const ENDED = { code: "UNAVAILABLE", reason: "token-ended" };

function summaryOf(error: ServiceError | null) {
  if (error === null) return undefined;
  const { code, details } = fromServiceError(error);
  return { code, reason: details["reason"] };
}

/** `withdraw` ends the token at a moment that the test chooses, which an expiry would not allow. */
async function sceneOf(t: TestContext) {
  const { issuer, agent, ca, send } = await startWithTokens(t, POLICY);
  const token = await issuer.sign("shop");
  const channel = channelOf(agent, { ca });
  t.after(() => channel.close());
  const watches = t.mock.method(VerifiedToken.prototype, "onEnd");
  const unary = (path: string, bytes: Buffer) =>
    new Promise((resolve) => {
      channel.makeUnaryRequest(path, asBytes, asBytes, bytes, metadataOf(token), (error) =>
        resolve(summaryOf(error)),
      );
    });
  const http = async (route: string, body?: object) => {
    const [method, path] = route.split(" ");
    const headers = { ...headersOf(token), "content-type": "application/json" };
    const options = { ca, method, agent: false, headers };
    const asked = request(`https://${agent.rpcAddress}${path}`, options).end(JSON.stringify(body));
    const [response] = (await once(asked, "response")) as [IncomingMessage];
    return { status: response.statusCode, body: await text(response) };
  };
  const withdraw = async (watchCount: number): Promise<void> => {
    await until(() => watches.mock.callCount() >= watchCount);
    await issuer.rotate();
    issuer.keys.shift();
    assert.equal((await send("gRPC", await issuer.sign("shop"))).outcome, "accepted");
    assert.equal((await send("gRPC", token)).outcome, "rejected");
  };
  return { channel, token, unary, http, withdraw };
}

test("streams and waits end with a retriable error", async (t) => {
  const { channel, token, unary, http, withdraw } = await sceneOf(t);
  t.mock.method(LeaderMethods.prototype, "ask", () => new Promise(() => undefined));
  const read = { offset: 0, log: "", linearizable: false, maxRecords: 0, maxBytes: 0 };
  const stream = channel.makeServerStreamRequest(
    LOG_METHODS.ConsumeStream.path,
    asBytes,
    asBytes,
    encodeConsumeRequest({ ...read, minOffset: undefined }),
    metadataOf(token),
  );
  const listing = CONTROL_METHODS.ListGroups.encodeRequest({ log: "" });
  const byGrpc = [
    once(stream.resume(), "error").then(([error]) => summaryOf(error as ServiceError)),
    unary(CLUSTER_METHODS.ListGroups.path, listing),
  ];
  const byHttp = [http("GET /v1/records?follow=true"), http("GET /v1/groups")];
  await withdraw(4);
  assert.deepEqual(await Promise.all(byGrpc), [ENDED, ENDED]);
  for (const { body } of await Promise.all(byHttp)) assert.match(body, /UNAVAILABLE.*token-ended/);
});

test("appends and changes that have begun get their responses", async (t) => {
  const { channel, token, unary, http, withdraw } = await sceneOf(t);
  const released = new Deferred<void>();
  let begun = 0;
  for (const [prototype, name] of [
    [ClusterLog.prototype, "append"],
    [ClusterLog.prototype, "appendBatch"],
    [LeaderMethods.prototype, "ask"],
  ] as const) {
    const original = Reflect.get(prototype, name) as (...args: unknown[]) => Promise<unknown>;
    t.mock.method(
      prototype as never,
      name as never,
      function (this: unknown, ...args: unknown[]) {
        begun += 1;
        return original.apply(this, args).then((result) => released.promise.then(() => result));
      } as never,
    );
  }
  const { path } = LOG_METHODS.ProduceStream;
  const stream = channel.makeBidiStreamRequest(path, asBytes, asBytes, metadataOf(token));
  let responses = 0;
  stream.on("data", () => (responses += 1)).write(produceRequest("a"));
  const failure = once(stream, "error");
  const creation = CONTROL_METHODS.CreateTopic.encodeRequest({ name: "orders", partitions: 1 });
  const calls = [
    unary(LOG_METHODS.Produce.path, produceRequest("b")),
    unary(CLUSTER_METHODS.CreateTopic.path, creation),
    http("POST /", { record: { value: "Yw==" } }).then(({ status }) => status),
  ];
  await until(() => begun === 4);
  await withdraw(4);
  stream.write(produceRequest("too late"));
  released.resolve();
  assert.deepEqual(await Promise.all(calls), [undefined, undefined, 200]);
  const [error] = (await failure) as [ServiceError];
  assert.deepEqual([summaryOf(error), fromServiceError(error).notAppended], [ENDED, true]);
  assert.deepEqual([responses, begun], [1, 4]);
});

test("a change whose request is incomplete when the token ends is not begun", async (t) => {
  const { channel, token, withdraw } = await sceneOf(t);
  const appends = t.mock.method(ClusterLog.prototype, "append");
  const { path } = LOG_METHODS.Produce;
  const stream = channel.makeBidiStreamRequest(path, asBytes, asBytes, metadataOf(token));
  stream.resume().write(produceRequest("a"));
  const failure = once(stream, "error");
  await withdraw(1);
  stream.end();
  const [error] = (await failure) as [ServiceError];
  assert.deepEqual([summaryOf(error), appends.mock.callCount()], [ENDED, 0]);
});

test("while tokens wait for keys, health checks pass, and a connection's checks are limited", async (t) => {
  const { channel, token } = await sceneOf(t);
  const refreshes = t.mock.method(
    ProviderKeys.prototype,
    "refreshed",
    () => new Deferred().promise,
  );
  const [, payload, signature] = token.split(".");
  const call = (path: string, kid: string) =>
    new Promise((resolve) => {
      const header = Buffer.from(JSON.stringify({ alg: "ES256", kid })).toString("base64url");
      const metadata = metadataOf(`${header}.${payload}.${signature}`);
      channel.makeUnaryRequest(path, asBytes, asBytes, Buffer.of(), metadata, (error) =>
        resolve(summaryOf(error)),
      );
    });
  for (let count = 0; count < connectionTokenChecksMax; count++) {
    assert.equal(await call("/grpc.health.v1.Health/Check", `new-${count}`), undefined);
  }
  const surplus = await call(LOG_METHODS.ListTopics.path, "another");
  assert.deepEqual(surplus, { code: "UNAVAILABLE", reason: "token-unchecked" });
  assert.equal(refreshes.mock.callCount(), connectionTokenChecksMax);
});
