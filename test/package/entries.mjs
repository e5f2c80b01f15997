/** Uses each entry point of the package, with every codec. The argument is a data directory. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import console from "node:console";
import { connect as connectHttp2 } from "node:http2";
import process from "node:process";
import { buffer } from "node:stream/consumers";
import kafkajs from "kafkajs";
import { connect, ProglogError } from "proglog";
import { startAgent } from "proglog/agent";
import { connect as connectByHttp } from "proglog/browser";
import { openLog } from "proglog/log";
import { startTestServer } from "proglog/testing";
import { ENCODERS } from "./codecs.mjs";

const dataDir = process.argv[2];
const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"];
const SMALL = ["a", "b", "c"];
/** Almost the largest plain batch. Above 1 MiB, zstd is decoded in a thread. */
const LARGE = ["d", "e"].map((letter) => letter.repeat(1_000_000));

async function assertRecords(records, what) {
  const texts = [];
  for await (const record of records) texts.push(record.text());
  assert.ok(texts.join() === [...SMALL, ...LARGE].join(), `${what}: ${texts.length} records`);
}

for (const [type, encode] of Object.entries(ENCODERS)) {
  kafkajs.CompressionCodecs[type] = () => ({
    compress: ({ buffer }) => Buffer.from(encode(buffer)),
  });
}

const server = await startTestServer({ dataDir, topics: CODECS });
const kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
const producer = kafka.producer();
await producer.connect();
for (const [compression, topic] of CODECS.entries()) {
  for (const values of [SMALL, LARGE]) {
    await producer.send({ topic, compression, messages: values.map((value) => ({ value })) });
  }
  await assertRecords(server.client().topic(topic).records(), `${topic} over gRPC`);
  await assertRecords(connectByHttp(server.httpUrl).topic(topic).records(), `${topic} over HTTP`);
}
await producer.disconnect();

const page = await (await globalThis.fetch(server.consoleUrl)).text();
const [script] = /\/console\/assets\/[^"]+\.js/.exec(page);
assert.ok((await (await globalThis.fetch(server.httpUrl + script)).text()).length > 100_000);
assert.match(
  await (await globalThis.fetch(`${server.httpUrl}/metrics`)).text(),
  /^proglog_topics/m,
);

const session = connectHttp2(`http://${server.address}`);
const reflection = session.request({
  ":method": "POST",
  ":path": "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
  "content-type": "application/grpc",
  te: "trailers",
});
// One message with the field `list_services`.
reflection.end(Buffer.of(0, 0, 0, 0, 2, 7 * 8 + 2, 0));
assert.ok((await buffer(reflection)).includes("grpc.health.v1.Health"));
session.close();
await server.close();

const log = await openLog(dataDir);
for (const topic of CODECS) await assertRecords(log.topic(topic).records(), `${topic} on the disk`);
await log.append([...SMALL, ...LARGE].map((value) => ({ value })));
await assertRecords(log.records(), "appended without a server");
await assert.rejects(openLog(dataDir), ProglogError);
await log.close();

const agent = await startAgent({
  dataDir,
  bindAddr: "127.0.0.1:0",
  rpcPort: 0,
  httpPort: 0,
  kafkaPort: 0,
});
await agent.whenReady;
const client = connect(agent.rpcAddress);
for (const compression of ["none", "gzip", "lz4"]) {
  const name = `own-${compression}`;
  await client.createTopic(name);
  const own = client.topic(name).producer({ compression });
  await Promise.all([...SMALL, ...LARGE].map((value) => own.send({ value })));
  await own.close();
  await assertRecords(client.topic(name).records(), name);
}
await client.close();
await agent.close();
console.log("used");
