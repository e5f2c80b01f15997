import { connect } from "../../../src/clients/node/index.ts";
import { KafkaDriver } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { HttpDriver } from "../../support/http-driver.ts";
import { callsPerSecond, timesOf } from "../../support/latencies.ts";
import { rated, ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer, EchoServer } from "../../support/servers.ts";
import { inPairs, median } from "../../support/statistics.ts";

const CONNECTIONS = 64;
const text = (length: number): Buffer => Buffer.alloc(length, "x");

/** An order with five fields. With its prefix, each payload has 100 bytes. */
const FORMATS = [
  {
    schemaType: "AVRO",
    goal: 0.3,
    schema: JSON.stringify({
      type: "record",
      name: "Order",
      fields: Object.entries({
        id: "string",
        cents: "long",
        paid: "boolean",
        tags: { type: "array", items: "string" },
        note: ["null", "string"],
      }).map(([name, type]) => ({ name, type })),
    }),
    payload: [72, ...text(36), 244, 3, 1, 4, 8, ...text(4), 8, ...text(4), 0, 2, 82, ...text(41)],
  },
  {
    schemaType: "PROTOBUF",
    goal: 0.3,
    schema:
      'syntax = "proto3"; message Order { string id = 1; int64 cents = 2; bool paid = 3; repeated string tags = 4; string note = 5; }',
    payload: [
      0,
      10,
      36,
      ...text(36),
      16,
      250,
      1,
      24,
      1,
      34,
      4,
      ...text(4),
      34,
      4,
      ...text(4),
      42,
      37,
      ...text(37),
    ],
  },
  {
    schemaType: "JSON",
    goal: 0.1,
    schema: JSON.stringify({
      type: "object",
      required: ["id", "cents"],
      properties: {
        id: { type: "string" },
        cents: { type: "integer", minimum: 0 },
        paid: { type: "boolean" },
        tags: { type: "array", items: { type: "string" } },
        note: { type: ["null", "string"] },
      },
    }),
    payload: Buffer.from(
      JSON.stringify({
        id: "x".repeat(16),
        cents: 250,
        paid: true,
        tags: ["xxxx", "xxxx"],
        note: "x".repeat(13),
      }),
    ),
  },
];

async function register(server: AgentServer, topic: string, body: object): Promise<number> {
  using driver = new HttpDriver(await server.httpAddress(), `/subjects/${topic}-value/versions`, 1);
  return (JSON.parse(await driver.post(Buffer.from(JSON.stringify(body)))) as { id: number }).id;
}

async function run(context: RowContext): Promise<RowResult[]> {
  await using server = await AgentServer.start(context.directory, {
    httpPort: "auto",
    kafkaPort: "auto",
  });
  const [first = NaN, ...later] = await timesOf(20, (n) =>
    register(server, `t${n}`, { schema: JSON.stringify({ type: "fixed", name: "F", size: n }) }),
  );
  return [
    rated({ row: "first schema registration", unit: "ms" }, first, {
      is: "<=",
      bound: 200,
    }),
    rated({ row: "a later registration", unit: "ms" }, median(later), { is: "<=", bound: 10 }),
    await lookups(context, server),
    ...(await appends(context, server).catch((error: unknown) => {
      if (!(error instanceof PeerAbsent)) throw error;
      return [skipped({ row: "validated batches", unit: "records/s" }, "-", error.message)];
    })),
  ];
}

async function lookups(context: RowContext, server: AgentServer): Promise<RowResult> {
  await using echo = await EchoServer.start(context.directory);
  const path = `/schemas/ids/${await register(server, "read", { schema: FORMATS[0]?.schema })}`;
  using toOurs = new HttpDriver(await server.httpAddress(), path, CONNECTIONS);
  using toEcho = new HttpDriver(await echo.httpAddress(), path, CONNECTIONS);
  await echo.setHttpAnswer(await toOurs.get());
  const count = context.quick ? 4_000 : 20_000;
  const measured = await inPairs(
    pairsOf(context),
    () => callsPerSecond(CONNECTIONS, count, () => toOurs.get()),
    () => callsPerSecond(CONNECTIONS, count, () => toEcho.get()),
  );
  const named = { row: "schema lookups by id, against node:http alone", unit: "requests/s" };
  return ratedAgainst(named, measured, { is: ">=", bound: 0.5 });
}

async function appends(context: RowContext, server: AgentServer): Promise<RowResult[]> {
  await using java = await KafkaDriver.start();
  await using client = connect(server.address);
  await using unused = await AgentServer.start(`${context.directory}/unused`, {
    kafkaPort: "auto",
  });
  const address = await server.kafkaAddress();
  const other = await unused.kafkaAddress();
  const count = context.quick ? 100_000 : 500_000;
  const unit = "records/s";
  const results: RowResult[] = [];
  const plain = (at: string) => () => java.produce(at, "plain", 0, count);
  for (const at of [address, other]) await java.create(at, "plain", false);
  // Both servers and the client compile their paths.
  await inPairs(pairsOf(context), plain(address), plain(other));
  for (const { schemaType, schema, payload, goal } of FORMATS) {
    const value = Buffer.of(0, 0, 0, 0, 0, ...payload);
    value.writeInt32BE(await register(server, schemaType, { schemaType, schema }), 1);
    await client.createTopic(schemaType, { settings: { "schema.validation": "value" } });
    const to = (topic: string) => () => java.repeat(address, topic, value, count);
    const measured = await inPairs(pairsOf(context), to(schemaType), to("plain"));
    const row = `Java client, ${value.length} B of ${schemaType}, validated against unvalidated`;
    results.push(ratedAgainst({ row, unit }, measured, { is: ">=", bound: goal }));
  }
  const measured = await inPairs(pairsOf(context), plain(address), plain(other));
  const row = "a topic without validation, against a server without schemas";
  return [...results, ratedAgainst({ row, unit }, measured, { is: ">=", bound: 0.97 })];
}

export const row: Row = { run };
