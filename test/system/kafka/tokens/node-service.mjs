/** An application with one of the clients for Node. `services.ts` describes its input and output. */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";

const PAUSE_MS = 100;
/** The part of a token's lifetime after which Kafka's clients need a new one. They keep no token themselves. */
const RENEWAL_RATIO = 0.5;
const [packages, name, servers, caFile, tokenUrl, secret] = process.argv.slice(2);
const ca = readFileSync(caFile, "utf8");

const say = (line) => process.stdout.write(`${line.replaceAll("\n", " ")}\n`);

async function requestToken() {
  const response = await fetch(tokenUrl, {
    method: "POST",
    headers: { authorization: `Basic ${btoa(`${name}:${secret}`)}` },
    body: new URLSearchParams({ grant_type: "client_credentials" }),
  });
  return response.json();
}

const newToken = async () => (await requestToken()).access_token;

let cached = { renewAtMs: 0 };
async function cachedToken() {
  if (Date.now() >= cached.renewAtMs) {
    const { access_token: token, expires_in: seconds } = await requestToken();
    cached = { token, renewAtMs: Date.now() + RENEWAL_RATIO * 1_000 * seconds };
  }
  return cached.token;
}

/** A rejection ends the process. */
async function readAll(records, textOf) {
  for await (const record of records) say(`read ${textOf(record)}`);
}

function withTopic(topic) {
  void readAll(topic.records({ from: "start", follow: true }), (record) => record.text());
  return (value) => topic.produce({ value });
}

/** Each starts to read, and returns a function that appends. */
const CLIENTS = {
  async kafkajs() {
    const { Kafka, logLevel } = (await import("kafkajs")).default;
    const oauthBearerProvider = async () => ({ value: await cachedToken() });
    const kafka = new Kafka({
      clientId: name,
      brokers: servers.split(","),
      ssl: { ca },
      sasl: { mechanism: "oauthbearer", oauthBearerProvider },
      logLevel: logLevel.NOTHING,
    });
    const producer = kafka.producer();
    const consumer = kafka.consumer({ groupId: name });
    await Promise.all([producer.connect(), consumer.connect()]);
    consumer.on(consumer.events.CRASH, ({ payload }) => {
      if (!payload.restart) throw payload.error;
    });
    await consumer.subscribe({ topic: name, fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => say(`read ${message.value}`) });
    return (value) => producer.send({ topic: name, messages: [{ value }] });
  },

  async platformatic() {
    const path = createRequire(join(packages, "package.json")).resolve("@platformatic/kafka");
    const { Consumer, Producer } = await import(pathToFileURL(path).href);
    const options = {
      clientId: name,
      bootstrapBrokers: servers.split(","),
      tls: { ca },
      sasl: { mechanism: "OAUTHBEARER", token: cachedToken },
    };
    const producer = new Producer({ ...options, idempotent: true });
    const consumer = new Consumer({ ...options, groupId: name });
    const from = { mode: "committed", fallbackMode: "earliest" };
    void readAll(await consumer.consume({ topics: [name], ...from }), ({ value }) => value);
    return (value) => producer.send({ messages: [{ topic: name, value: Buffer.from(value) }] });
  },

  async node() {
    const { connect } = await import("../../../../dist/client/index.js");
    return withTopic(connect(servers, { tls: { ca }, token: newToken }).topic(name));
  },

  /** Trusts the CA by `NODE_EXTRA_CA_CERTS`. */
  async browser() {
    const { connect } = await import("../../../../dist/browser/index.js");
    return withTopic(connect(servers, { token: newToken }).topic(name));
  },
};

const append = await CLIENTS[name]();
for (let number = 0; ; number++) {
  await append(String(number)).then(
    () => say(`acknowledged ${number}`),
    (error) => say(`failed ${describe(error)}`),
  );
  await sleep(PAUSE_MS);
}

/** Includes the causes, which tell a SASL failure from a lost connection. */
function describe(error) {
  const causes = [error.cause, ...(error.errors ?? [])].filter((cause) => cause instanceof Error);
  return [`${error.name} ${error.code ?? ""}: ${error.message}`, ...causes.map(describe)].join(
    "; ",
  );
}
