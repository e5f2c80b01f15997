import { mkdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import { openLog } from "../../../src/clients/embedded/open-log.ts";
import { HttpDriver } from "../../support/http-driver.ts";
import { callsPerSecond, latencyRounds, latencyRows, timesOf } from "../../support/latencies.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer, EchoServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { VALUE_BYTES, valueOf } from "../../support/values.ts";

const PATH = "/v1/records";
const CONNECTIONS = 64;
const VALUE = "v".repeat(VALUE_BYTES);
const BODY = Buffer.from(JSON.stringify({ value: VALUE }));

/** Appends over HTTP, compared to a server that only responds. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using ours = await AgentServer.start(context.directory, { httpPort: "auto" });
  await using echo = await EchoServer.start(context.directory);
  const addresses = { ours: await ours.httpAddress(), echo: await echo.httpAddress() };
  {
    using driver = new HttpDriver(addresses.ours, PATH, 1);
    await echo.setHttpAnswer(await driver.post(BODY));
  }
  const many = await manyConnections(context, addresses);
  const one = await oneConnection(context, addresses);
  if (context.check) await check(ours.address);
  return [many, ...one];
}

interface Addresses {
  readonly ours: string;
  readonly echo: string;
}

async function manyConnections(context: RowContext, addresses: Addresses): Promise<RowResult> {
  const count = context.quick ? 20_000 : 60_000;
  using toOurs = new HttpDriver(addresses.ours, PATH, CONNECTIONS);
  using toEcho = new HttpDriver(addresses.echo, PATH, CONNECTIONS);
  const measured = await inPairs(
    pairsOf(context),
    () => callsPerSecond(CONNECTIONS, count, () => toOurs.post(BODY)),
    () => callsPerSecond(CONNECTIONS, count, () => toEcho.post(BODY)),
  );
  const note = `${count} requests a round by node:http; the limit is a server of node:http that gives the same answer`;
  const row = `POST ${PATH}, ${CONNECTIONS} connections`;
  return ratedAgainst({ row, unit: "requests/s", note }, measured, { is: ">=", bound: 0.5 });
}

async function oneConnection(context: RowContext, addresses: Addresses): Promise<RowResult[]> {
  const count = context.quick ? 1_000 : 4_000;
  using toOurs = new HttpDriver(addresses.ours, PATH, 1);
  using toEcho = new HttpDriver(addresses.echo, PATH, 1);
  const measured = await latencyRounds(
    pairsOf(context),
    () => timesOf(count, () => toOurs.post(BODY)),
    async () => [await appendTimes(context, count), await timesOf(count, () => toEcho.post(BODY))],
  );
  const note =
    `${count} requests a round, one after the other; the limit is an append to an embedded log, ` +
    `plus a request to a server of node:http that gives the same answer`;
  const named = { row: `POST ${PATH}, 1 connection`, note };
  return latencyRows(named, measured, { p50: { is: "<=", bound: 1.2 } });
}

async function appendTimes(context: RowContext, count: number): Promise<number[]> {
  const directory = join(context.directory, "embedded");
  mkdirSync(directory);
  const log = await openLog(directory);
  const times = await timesOf(count, (n) => log.append([{ value: valueOf(n) }]));
  await log.close();
  await rm(directory, { recursive: true });
  return times;
}

async function check(address: string): Promise<void> {
  await using client = connect(address);
  for await (const record of client.records({ from: 0 })) {
    if (record.text() !== VALUE) throw new Error(`record ${record.offset} has other bytes`);
  }
}

export const row: Row = { run };
