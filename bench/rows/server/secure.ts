import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { exportJWK, generateKeyPair, SignJWT } from "jose";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { userLine } from "../../../src/server/auth/index.ts";
import { KafkaDriver } from "../../peers/kafka.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { readRecords } from "../../support/consumed.ts";
import { HttpDriver } from "../../support/http-driver.ts";
import { callsPerSecond } from "../../support/latencies.ts";
import { produceValues } from "../../support/produced.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { POLICY_LINES, Security, SUBJECT } from "../../support/security.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, median, rateOf } from "../../support/statistics.ts";
import { VALUE_BYTES, valueOf } from "../../support/values.ts";

const LOOPS = 64;
const KEYS = 10_000;
const UNIT = "records/s";
const GOAL = { is: ">=", bound: 0.75 } as const;
const TOKEN_GOAL = { is: ">=", bound: 0.9 } as const;
const PASSWORD = "a password for the benchmark";
/** Brings the token to about 1,000 characters, like that of a Kubernetes service account. */
const OTHER_CLAIMS_CHARS = 380;

interface Side {
  readonly server: AgentServer;
  readonly client: Client;
  readonly kafka: string;
}

/** Returns the records per second. */
type Load = (side: Side, count: number, round: number) => Promise<number>;

/** Each way to append and read with mutual TLS and an access list, against plaintext. */
async function run(context: RowContext): Promise<RowResult[]> {
  const { directory, quick } = context;
  const security = await Security.write(join(directory, "files"), ["default", "jobs", "java"]);
  const { tls, folder } = security;
  const settings = await security.serverSettings("server", "localhost");
  const kafkaPort = "auto";
  await using guarded = await AgentServer.start(join(directory, "tls"), { kafkaPort, ...settings });
  await using open = await AgentServer.start(join(directory, "plain"), { kafkaPort });
  await using toGuarded = connect(guarded.address, { tls });
  await using toOpen = connect(open.address);
  const secure = { server: guarded, client: toGuarded, kafka: await guarded.kafkaAddress() };
  const plain = { server: open, client: toOpen, kafka: await open.kafkaAddress() };

  const results: RowResult[] = [];
  const compare = async (name: string, fullCount: number, load: Load): Promise<void> => {
    const count = quick ? fullCount / 2 : fullCount;
    const pairs = pairsOf(context);
    const before = [guarded.cpuSeconds, open.cpuSeconds];
    const measured = await inPairs(
      pairs,
      (round) => load(secure, count, round),
      (round) => load(plain, count, round),
    );
    const [ours, limit] = [guarded, open].map(({ cpuSeconds }, at) =>
      (((cpuSeconds - (before[at] ?? 0)) / count / (pairs + 1)) * 1e6).toPrecision(2),
    );
    const note =
      `${count} records a round; ${POLICY_LINES} lines of access list; the limit is a server with neither; ` +
      `processor time of the server for a record: ${ours} us, limit ${limit} us`;
    results.push(ratedAgainst({ row: `mutual TLS, ${name}`, unit: UNIT, note }, measured, GOAL));
  };

  await compare("client.producer()", 1_000_000, ({ client }, count) =>
    rateOf(count, () => produceValues(client, 0, count)),
  );
  await compare("client.records()", 2_000_000, ({ client }, count) =>
    rateOf(count, () => readRecords(client, count)),
  );
  await compare(`client.produce(), ${LOOPS} loops`, 50_000, ({ client }, count) =>
    callsPerSecond(LOOPS, count, (n) => client.produce({ value: valueOf(n) })),
  );
  await compare("consumer.run()", 30_000, consume);
  try {
    await using java = await KafkaDriver.start();
    await java.secure(secure.kafka, folder);
    for (const { kafka } of [secure, plain]) {
      await java.create(kafka, "java", false);
      // Java uses the processor's instructions for AES only after it has compiled their callers.
      await java.produce(kafka, "java", 0, 1_000_000);
      for (let left = 3; left > 0; left--) await java.read(kafka, "java", 1_000_000);
    }
    await compare("Java client, produce", 400_000, ({ kafka }, count) =>
      java.produce(kafka, "java", 0, count),
    );
    await compare("Java client, consume", 3_000_000, ({ kafka }, count) =>
      java.read(kafka, "java", count),
    );
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    results.push(skipped({ row: "mutual TLS, Java client", unit: UNIT }, "-", error.message));
  }
  return results;
}

/** Appends with a token, against appends with a password. Both go to one server, so they share its disk and its code. */
async function runTokens(context: RowContext): Promise<RowResult[]> {
  const { directory, quick } = context;
  const security = await Security.write(join(directory, "files"), ["default"]);
  const { tls, folder } = security;
  const settings = await security.serverSettings("server", "localhost");
  const { token, settings: logins } = await writeLogins(folder);
  await using server = await AgentServer.start(join(directory, "tls"), { ...settings, ...logins });
  const { address } = server;
  const { ca } = tls;
  await using byToken = connect(address, { tls: { ca }, token: () => token });
  await using byPassword = connect(address, { tls: { ca }, username: SUBJECT, password: PASSWORD });
  const driver = (authorization: string): HttpDriver =>
    new HttpDriver(address, "/v1/records", LOOPS, { ca, authorization });
  using bearer = driver(`Bearer ${token}`);
  using basic = driver(`Basic ${Buffer.from(`${SUBJECT}:${PASSWORD}`).toString("base64")}`);
  const body = Buffer.from(JSON.stringify({ value: "v".repeat(VALUE_BYTES) }));

  const compare = async <Caller>(
    name: string,
    count: number,
    callers: readonly [withToken: Caller, withPassword: Caller],
    call: (caller: Caller, n: number) => Promise<unknown>,
  ): Promise<RowResult> => {
    // Many short rounds, because the goal is close to the noise of a single one.
    const pairs = 3 * pairsOf(context);
    const sideOf = (caller: Caller) => {
      const cpuUs: number[] = [];
      const measure = async (): Promise<number> => {
        const before = server.cpuSeconds;
        const rate = await callsPerSecond(LOOPS, count, (n) => call(caller, n));
        cpuUs.push(((server.cpuSeconds - before) / count) * 1e6);
        return rate;
      };
      return { measure, cpuUs: () => median(cpuUs.slice(1)).toPrecision(3) };
    };
    const ours = sideOf(callers[0]);
    const limit = sideOf(callers[1]);
    const measured = await inPairs(pairs, ours.measure, limit.measure);
    const note =
      `${pairs} rounds of ${count} calls; an RS256 token of ${token.length} characters; the limit is a password; ` +
      `CPU time of the server for a call: ${ours.cpuUs()} us, limit ${limit.cpuUs()} us`;
    return ratedAgainst({ row: `token, ${name}`, unit: UNIT, note }, measured, TOKEN_GOAL);
  };

  const scale = quick ? 1 / 2 : 1;
  return [
    await compare(
      `client.produce(), ${LOOPS} loops`,
      20_000 * scale,
      [byToken, byPassword],
      (client, n) => client.produce({ value: valueOf(n) }),
    ),
    await compare(
      `POST /v1/records, ${LOOPS} connections`,
      4_000 * scale,
      [bearer, basic],
      (http) => http.post(body),
    ),
  ];
}

/** Lets `SUBJECT` log in with `PASSWORD` and with the returned token. */
async function writeLogins(
  folder: string,
): Promise<{ token: string; settings: Partial<AgentConfig> }> {
  const { privateKey, publicKey } = await generateKeyPair("RS256");
  const settings = {
    kafkaUsersFile: join(folder, "users"),
    jwtIssuer: "https://issuer.example",
    jwtAudience: "proglog",
    jwtKeysFile: join(folder, "keys.json"),
    jwtPrincipalPrefix: "",
  };
  writeFileSync(settings.kafkaUsersFile, await userLine(SUBJECT, PASSWORD), { mode: 0o600 });
  writeFileSync(settings.jwtKeysFile, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  const claims = { iss: settings.jwtIssuer, aud: settings.jwtAudience, sub: SUBJECT };
  const token = await new SignJWT({ ...claims, other: "x".repeat(OTHER_CLAIMS_CHARS) })
    .setProtectedHeader({ alg: "RS256" })
    .setExpirationTime("1h")
    .sign(privateKey);
  return { token, settings };
}

/** A new group handles all records of a topic, which the first round fills. */
async function consume({ client }: Side, count: number, round: number): Promise<number> {
  const topic = client.topic("jobs");
  if (round === 0) {
    await client.createTopic("jobs");
    await using producer = topic.producer();
    for (let n = 0; n < count; n++) await producer.send({ key: `${n % KEYS}`, value: valueOf(n) });
    await producer.flush();
  }
  const consumer = topic.consumer(`round-${round}`);
  let left = count;
  const handle = (): void => {
    if (--left === 0) void consumer.close();
  };
  return rateOf(count, () => consumer.run(handle, { concurrency: LOOPS }));
}

export const row: Row = { run };
export const tokensRow: Row = { run: runTokens };
