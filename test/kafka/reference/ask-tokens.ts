/** OAUTHBEARER and re-authentication. Each question is a conversation on one connection. */
import {
  API_VERSIONS,
  METADATA,
  SASL_AUTHENTICATE,
  SASL_HANDSHAKE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { tokenClockToleranceMs } from "../../../src/server/auth/limits.ts";
import { createKey } from "../../support/issuer.ts";
import type { TestIssuer } from "../../support/issuer.ts";
import type { KafkaClient } from "../../support/kafka-client.ts";
import { USER } from "../token-server.ts";
import { Interview } from "./interview.ts";
import type { Answers } from "./interview.ts";

const SHORT_S = 15;
const HOUR_S = 3_600;
const YEAR_S = 365 * 24 * HOUR_S;

type Step = (client: KafkaClient) => Promise<unknown>;
type Steps = Readonly<Record<string, Step>>;

const choose =
  (mechanism = "OAUTHBEARER", version = 1): Step =>
  (client) =>
    client.ask(SASL_HANDSHAKE, version, { mechanism });

/** The message is written with `|` for the separator. */
const bytesOf = (message: string): Buffer => Buffer.from(message.replaceAll("|", "\x01"));

const say =
  (message: string, version = 2): Step =>
  async (client) => {
    const sentAtMs = Date.now();
    const answer = await client.ask(SASL_AUTHENTICATE, version, { authBytes: bytesOf(message) });
    const claims = /Bearer +[\w-]+\.([\w-]+)\./i.exec(message)?.[1] ?? "e30";
    const { exp = NaN } = JSON.parse(Buffer.from(claims, "base64url").toString()) as {
      exp?: number;
    };
    const beganAtMs = 1_000 * exp - answer.sessionLifetimeMs;
    const isUntilExp = beganAtMs >= sentAtMs && beganAtMs <= Date.now();
    return isUntilExp ? { ...answer, sessionLifetimeMs: "until the token expires" } : answer;
  };

const sayBare =
  (message: string): Step =>
  (client) =>
    client.askBare(bytesOf(message));

const request: Step = async (client) => {
  const { brokers } = await client.ask(METADATA, 1, { topics: [] });
  return brokers.length > 0 ? "served" : "an error";
};

async function take(steps: Steps, client: KafkaClient): Promise<object> {
  const answers: Record<string, unknown> = {};
  for (const [name, step] of Object.entries(steps)) {
    answers[name] = await step(client).catch(() => "closed");
  }
  return answers;
}

const bearer = (token: string): string => `n,,|auth=Bearer ${token}||`;
const password: Step = say(`\0${USER.name}\0${USER.password}`);

/**
 * Asks a server that trusts the issuer, and that also offers SCRAM and PLAIN. `pass` lets the server's time pass.
 */
export async function interviewAboutTokens(
  address: string,
  issuer: TestIssuer,
  pass: (ms: number) => Promise<void> | void,
): Promise<Answers> {
  const interview = new Interview(address);
  const converse = (title: string, steps: Steps): Promise<unknown> =>
    interview.keep(title, (client) => take(steps, client));
  const sign = (sub: string, seconds = HOUR_S, claims = {}, options = {}): Promise<string> => {
    const now = Math.floor(Date.now() / 1_000);
    // Kafka requires `iat`, and it must precede `exp`.
    return issuer.sign(sub, { iat: now - 2 * HOUR_S, exp: now + seconds, ...claims }, options);
  };
  const token = await sign("orders");
  const handshake = choose();
  const login = { handshake, login: say(bearer(token)) };
  const tryMessage = (title: string, message: string): Promise<unknown> =>
    converse(title, { handshake, login: say(message), request });

  for (const version of [0, 1, 2]) {
    const steps = { handshake, login: say(bearer(token), version), request };
    await converse(`a token (version ${version})`, steps);
  }
  for (const [title, message] of Object.entries({
    "a scheme in lower case": `n,,|auth=bearer  ${token}||`,
    extensions: `n,,|host=a|auth=Bearer ${token}|traceId=1 =2||`,
    "the token's subject as authorization id": `n,a=orders,|auth=Bearer ${token}||`,
    "another authorization id": `n,a=billing,|auth=Bearer ${token}||`,
    "an empty authorization id": `n,a=,|auth=Bearer ${token}||`,
    "two tokens": `n,,|auth=Bearer x|auth=Bearer ${token}||`,
    "an extension with a digit in its name": `n,,|auth=Bearer ${token}|a1=b||`,
    "an empty extension": `n,,|auth=Bearer ${token}|a=||`,
    "an extension that is not ASCII": `n,,|auth=Bearer ${token}|a=é||`,
    "channel binding": `y,,|auth=Bearer ${token}||`,
    "another scheme": `n,,|auth=Basic ${token}||`,
    "a token with a space": "n,,|auth=Bearer a b||",
    "no token": "n,,|host=a||",
    "no final separator": `n,,|auth=Bearer ${token}|`,
    "bytes after the final separator": `${bearer(token)}x`,
    "only a separator": "|",
    "an empty message": "",
    "a token that lasts a year": bearer(await sign("orders", YEAR_S)),
    "a token that expired within the tolerance": bearer(await sign("orders", -1)),
  })) {
    await tryMessage(title, message);
  }

  const expired = await sign("orders", -HOUR_S);
  const unknownKey = { key: await createKey() };
  const acknowledgement = say("|");
  for (const [title, bad] of Object.entries({
    "an expired token": expired,
    "an early token": await sign("orders", HOUR_S, { nbf: Date.now() / 1_000 + HOUR_S / 2 }),
    "a token without exp": await sign("orders", HOUR_S, { exp: undefined }),
    "a token of another issuer": await sign("orders", HOUR_S, { iss: "https://other.example" }),
    "a token for another audience": await sign("orders", HOUR_S, { aud: "other" }),
    "a token with an unknown key": await sign("orders", HOUR_S, {}, unknownKey),
    "a token that is no JWT": "a~+/b==",
  })) {
    await converse(title, { handshake, login: say(bearer(bad)), acknowledgement, request });
  }
  const rejected = { handshake, login: say(bearer(expired)) };
  await converse("a request after the error challenge", { ...rejected, request });
  await converse("a token after the error challenge", { ...rejected, second: login.login });
  await converse("a request before the token", { handshake, request });

  const bare = { handshake: choose("OAUTHBEARER", 0) };
  await converse("a token without headers", { ...bare, login: sayBare(bearer(token)), request });
  await converse("an expired token without headers", {
    ...bare,
    login: sayBare(bearer(expired)),
    acknowledgement: sayBare("|"),
  });

  const again = { ...login, again: handshake };
  const renewal = say(bearer(await sign("orders", 2 * HOUR_S)));
  const withPassword = { handshake: choose("PLAIN"), login: password };
  for (const [title, steps] of Object.entries<Steps>({
    "as the same principal": { ...again, renewal },
    "as another principal": { ...again, renewal: say(bearer(await sign("billing"))) },
    "with an expired token": { ...again, renewal: rejected.login, acknowledgement },
    "with another mechanism": { ...login, again: choose("PLAIN"), renewal: password },
    "with an unknown mechanism": { ...login, again: choose("GSSAPI") },
    "without a handshake": { ...login, renewal },
    "with a request before the token": again,
    "twice within a second": { ...again, renewal, third: handshake },
    "after a password": { ...withPassword, again: choose("PLAIN") },
  })) {
    await converse(`re-authentication ${title}`, { ...steps, request });
  }

  // These connections all wait for the same expiry.
  const short = { handshake, login: say(bearer(await sign("orders", SHORT_S))) };
  const waiting: (() => Promise<unknown>)[] = [];
  for (const [title, { before, after }] of Object.entries<{ before: Steps; after: Steps }>({
    "a request after expiry": { before: short, after: { request } },
    "ApiVersions after expiry": {
      before: short,
      after: { versions: (client) => client.ask(API_VERSIONS, 0, {}) },
    },
    "re-authentication after expiry": {
      before: short,
      after: { again: handshake, renewal, request },
    },
    "a request after expiry and a handshake": {
      before: short,
      after: { again: handshake, request },
    },
    "a request after the expiry of a replaced token": {
      before: { ...short, again: handshake, renewal },
      after: { request },
    },
    "a later request with a password": { before: withPassword, after: { request } },
  })) {
    const client = await interview.connect();
    const earlier = await take(before, client);
    waiting.push(async () => {
      using own = client;
      await interview.keep(title, async () => ({ ...earlier, ...(await take(after, own)) }));
    });
  }
  await pass(1_000 * SHORT_S + tokenClockToleranceMs);
  for (const resume of waiting) await resume();
  return interview.answers;
}
