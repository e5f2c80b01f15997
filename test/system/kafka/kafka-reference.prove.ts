import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { KAFKA_VERSION } from "../../../bench/peers/kafka-jars.ts";
import { KafkaSetup } from "../../../bench/peers/kafka.ts";
import type { Launched } from "../../../bench/peers/programs.ts";
import { startAgent } from "../../../src/agent/index.ts";
import { API_VERSIONS } from "../../../src/protocols/kafka/messages/index.ts";
import { startWithLongFetches } from "../../../src/clients/test-server/testing/long-fetches.ts";
import { interviewAboutEpochs, interviewOurEpochs } from "../../kafka/reference/ask-epochs.ts";
import { interviewAboutTokens } from "../../kafka/reference/ask-tokens.ts";
import { unexplained } from "../../kafka/reference/compare.ts";
import type { Reason } from "../../kafka/reference/compare.ts";
import { EPOCH_REASONS, REASONS } from "../../kafka/reference/differences.ts";
import type { Answers } from "../../kafka/reference/interview.ts";
import { interviewServer } from "../../kafka/reference/interviews.ts";
import { writeAnswers } from "../../kafka/reference/recorded.ts";
import { TOKEN_REASONS } from "../../kafka/reference/token-differences.ts";
import { tokenSettings, USER } from "../../kafka/token-server.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { AUDIENCE, TestIssuer } from "../../support/issuer.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { freePort } from "../support/ports.ts";

const START_MS_MAX = 60_000;

/** One server with the settings of `startTestServer`, whose records have any time in the past. */
const SETTINGS: readonly string[] = [
  "offsets.topic.replication.factor=1",
  "offsets.topic.num.partitions=1",
  "transaction.state.log.replication.factor=1",
  "transaction.state.log.min.isr=1",
  "transaction.state.log.num.partitions=1",
  "transaction.abort.timed.out.transaction.cleanup.interval.ms=100",
  "group.initial.rebalance.delay.ms=0",
  "log.retention.ms=-1",
];

const PARTS = [compareRequests, compareTokens, compareEpochs];

export const proof: Proof = {
  name: "kafka-reference",
  title: `the answers to raw requests are those of Apache Kafka ${KAFKA_VERSION}, except for a written list`,
  parts: PARTS.length,
  run: (part) => inFolder(PARTS[part] ?? assert.fail(`no part ${part}`)),
  summary(parts) {
    const same = total(parts, "requests") - total(parts, "others");
    return (
      `${same} of ${total(parts, "requests")} requests get the same answer; the others have a difference ` +
      `with one of ${total(parts, "reasons")} written reasons`
    );
  },
};

async function compareRequests(folder: string): Promise<Figures> {
  const setup = await KafkaSetup.format(folder);
  // The last value of a setting counts.
  appendFileSync(join(folder, "server.properties"), `${SETTINGS.join("\n")}\n`);
  await using kafka = await setup.start();
  await using proglog = await startWithLongFetches({
    settings: { kafkaTransactionTimeoutMax: 900_000 },
  });
  await answering(setup.address, kafka);
  const answers = await interviewServer(setup.address);
  // The quick tests compare with them, without Java.
  writeAnswers(answers);
  return compare(answers, await interviewServer(proglog.kafka), REASONS);
}

async function compareTokens(folder: string): Promise<Figures> {
  const closing: (() => unknown)[] = [];
  try {
    const issuer = await TestIssuer.start({
      after: (close) => closing.push(close as () => unknown),
    });
    const keysUrl = `${issuer.url}/keys`;
    const security = "org.apache.kafka.common.security";
    const listener = "listener.name.plaintext";
    const settings = [
      "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,PEERS:PLAINTEXT",
      "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN,OAUTHBEARER",
      `${listener}.scram-sha-256.sasl.jaas.config=${security}.scram.ScramLoginModule required;`,
      `${listener}.scram-sha-512.sasl.jaas.config=${security}.scram.ScramLoginModule required;`,
      `${listener}.plain.sasl.jaas.config=${security}.plain.PlainLoginModule required user_${USER.name}="${USER.password}";`,
      `${listener}.oauthbearer.sasl.jaas.config=${security}.oauthbearer.OAuthBearerLoginModule required;`,
      `${listener}.oauthbearer.sasl.server.callback.handler.class=${security}.oauthbearer.OAuthBearerValidatorCallbackHandler`,
      `sasl.oauthbearer.jwks.endpoint.url=${keysUrl}`,
      `sasl.oauthbearer.expected.issuer=${issuer.url}`,
      `sasl.oauthbearer.expected.audience=${AUDIENCE}`,
    ];
    const port = await freePort();
    const peers = () => Promise.resolve({ port, advertised: `127.0.0.1:${port}` });
    const [setup = assert.fail()] = await KafkaSetup.formatCluster(folder, 1, settings, peers);
    const allowed = `JAVA_TOOL_OPTIONS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${keysUrl}`;
    await using kafka = await setup.start(["env", allowed]);
    await using proglog = await startAgent({
      ...(await tokenSettings(folder, issuer)),
      ...{ dataDir: join(folder, "proglog"), rpcPort: 0, bindAddr: "127.0.0.1:0" },
    });
    await answering(setup.address, kafka);
    const answers = await interviewAboutTokens(setup.address, issuer, sleep);
    writeAnswers(answers, "token-answers");
    const ours = await interviewAboutTokens(proglog.kafkaAddress ?? "", issuer, sleep);
    return compare(answers, ours, TOKEN_REASONS);
  } finally {
    for (const close of closing) close();
  }
}

async function compareEpochs(folder: string): Promise<Figures> {
  const setup = await KafkaSetup.format(folder, SETTINGS);
  let kafka: Launched | undefined;
  try {
    const answers = await interviewAboutEpochs(async () => {
      await kafka?.[Symbol.asyncDispose]();
      kafka = await setup.start();
      await answering(setup.address, kafka);
      return setup.address;
    });
    writeAnswers(answers, "epoch-answers");
    return compare(answers, await interviewOurEpochs(join(folder, "proglog")), EPOCH_REASONS);
  } finally {
    await kafka?.[Symbol.asyncDispose]();
  }
}

function compare(kafka: Answers, proglog: Answers, reasons: readonly Reason[]): Figures {
  assert.deepEqual(unexplained(kafka, proglog, reasons), []);
  const others = new Set(reasons.flatMap(({ differences }) => Object.keys(differences)));
  return { requests: Object.keys(kafka).length, others: others.size, reasons: reasons.length };
}

/** Resolves when a server that is starting answers. */
async function answering(address: string, server: Launched): Promise<void> {
  const end = performance.now() + START_MS_MAX;
  for (;;) {
    try {
      await greet(address);
      return;
    } catch (error) {
      if (server.hasEnded || performance.now() > end) throw error;
      await sleep(100);
    }
  }
}

async function greet(address: string): Promise<void> {
  using client = await KafkaClient.open(address);
  await client.ask(API_VERSIONS, 0, {});
}
