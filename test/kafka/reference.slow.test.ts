/** The answers of the port for Kafka's clients, compared with those of Apache Kafka. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import { TestIssuer } from "../support/issuer.ts";
import { makeFolder } from "../support/program.ts";
import { startServer } from "../support/server.ts";
import { interviewOurEpochs } from "./reference/ask-epochs.ts";
import { interviewAboutTokens } from "./reference/ask-tokens.ts";
import { ANY, unexplained } from "./reference/compare.ts";
import type { Reason } from "./reference/compare.ts";
import { EPOCH_REASONS, REASONS } from "./reference/differences.ts";
import { interviewServer } from "./reference/interviews.ts";
import { readAnswers } from "./reference/recorded.ts";
import { TOKEN_REASONS } from "./reference/token-differences.ts";
import { skippingTime, tokenSettings } from "./token-server.ts";

test("raw requests get the answers of Apache Kafka, except for the listed differences", async () => {
  await using server = await startWithLongFetches({
    settings: { kafkaTransactionTimeoutMax: 900_000 },
  });
  const answers = await interviewServer(server.kafka);
  assert.deepEqual(unexplained(readAnswers(), answers, REASONS), []);
});

test("OAUTHBEARER gets the answers of Apache Kafka, except for the listed differences", async (t) => {
  const issuer = await TestIssuer.start(t);
  const { kafkaAddress = "" } = await startServer(t, await tokenSettings(makeFolder(t), issuer));
  const answers = await interviewAboutTokens(kafkaAddress, issuer, skippingTime(t));
  assert.deepEqual(unexplained(readAnswers("token-answers"), answers, TOKEN_REASONS), []);
});

test("after restarts, leader epochs are those of Apache Kafka", async (t) => {
  const answers = await interviewOurEpochs(makeFolder(t));
  assert.deepEqual(unexplained(readAnswers("epoch-answers"), answers, EPOCH_REASONS), []);
});

test("each listed difference names the value of at least one server", () => {
  const pairs = [...REASONS, ...TOKEN_REASONS, ...EPOCH_REASONS].flatMap(({ differences }) =>
    Object.entries(differences).flatMap(([question, fields]) =>
      Object.entries(fields).map(([field, values]) => ({ name: `${question}: ${field}`, values })),
    ),
  );
  const empty = pairs.filter(({ values }) => values.every((value) => value === ANY));
  assert.deepEqual(
    empty.map(({ name }) => name),
    [],
  );
});

test("an unlisted difference is found, and a listed one that does not occur", () => {
  const kafka = { first: { errorCode: 3, topics: [{ name: "a" }] }, second: "closed" };
  const proglog = { first: { errorCode: 0, topics: [{ name: "a" }] }, second: "closed" };
  const compare = (differences: Reason["differences"]): string[] =>
    unexplained(kafka, proglog, [{ reason: "a test", differences }]);
  const found = "first: answer.errorCode is 3 in Kafka and 0 here";
  assert.deepEqual(compare({ first: { errorCode: [3, 0] } }), []);
  assert.deepEqual(compare({}), [found]);
  assert.deepEqual(compare({ first: { errorCode: [3, 0] }, second: { errorCode: [3, 0] } }), [
    "not any more: second: errorCode is 3 in Kafka and 0 here",
  ]);
  assert.deepEqual(compare({ first: { errorCode: [3, 5] } }), [
    found,
    "not any more: first: errorCode is 3 in Kafka and 5 here",
  ]);
});
