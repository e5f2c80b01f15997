import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClientSoftware } from "#server/service";
import { KnownClients } from "../known-clients.ts";
import * as limits from "../limits.ts";
import { needsDeadBrokers } from "./dead-brokers.ts";

const FRANZ = { name: "kgo", version: "1.18.1" };
const PLATFORMATIC_2 = { name: "platformatic-kafka", version: "2.15.0" };
const CONSUMER = { topics: [{ name: "orders" }], includeTopicAuthorizedOperations: false };

function newServer() {
  const knownClients = new KnownClients();
  const shared = { topics: {}, version: 12, clientHost: "a", clientId: "billing" };
  return (request: object, software?: ClientSoftware, leaderId = 1): boolean => {
    const call = { ...shared, connection: { knownClients, software } };
    return needsDeadBrokers(request as never, call as never, { leaderId } as never);
  };
}

test("a possible Platformatic 2 consumer gets dead brokers only shortly after a leader change", (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  for (const software of [undefined, PLATFORMATIC_2]) {
    const needs = newServer();
    assert.equal(needs(CONSUMER, software), true);
    assert.equal(needs({ ...CONSUMER, topics: [] }, software), false);
    nowMs += limits.kafkaDeadBrokerGraceMs;
    assert.equal(needs(CONSUMER, software), false);
    assert.equal(needs(CONSUMER, software, 2), true);
  }
});

test("franz-go is recognized on later connections, and does not mask Platformatic 1", () => {
  const needs = newServer();
  assert.equal(needs(CONSUMER, FRANZ), false);
  assert.equal(needs(CONSUMER), false);
  assert.equal(needs({ ...CONSUMER, includeTopicAuthorizedOperations: true }), true);
});
