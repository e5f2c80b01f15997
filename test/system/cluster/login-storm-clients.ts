/** A process with many Kafka clients that log in at the same moment. `login-storm.prove.ts` starts it. */
import assert from "node:assert/strict";
import { createHash, createHmac, pbkdf2Sync, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext } from "node:tls";
import {
  API_VERSIONS,
  METADATA,
  SASL_AUTHENTICATE,
  SASL_HANDSHAKE,
} from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../support/kafka-client.ts";

export interface Storm {
  readonly address: string;
  readonly ca: string;
  readonly user: string;
  readonly password: string;
  readonly count: number;
}

export interface StormResult {
  readonly served: number;
  readonly failedAttempts: number;
}

const ATTEMPTS_MAX = 20;
const RETRY_MS = 100;

let connected: KafkaClient[] = [];
/** Real clients have their own machines for PBKDF2, so this process computes it only once. */
let salted: Buffer | undefined;

process.on("message", (storm: Storm) => void reconnect(storm).then((it) => process.send?.(it)));

async function reconnect(storm: Storm): Promise<StormResult> {
  for (const client of connected) client[Symbol.dispose]();
  connected = [];
  const context = createSecureContext({ ca: storm.ca });
  let failedAttempts = 0;
  const connect = async (): Promise<void> => {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      let client: KafkaClient | undefined;
      try {
        client = await KafkaClient.open(storm.address, context);
        await logIn(client, storm);
        await client.ask(METADATA, 1, { topics: [] });
        connected.push(client);
        return;
      } catch {
        failedAttempts += 1;
        client?.[Symbol.dispose]();
        await sleep(RETRY_MS);
      }
    }
  };
  await Promise.all(Array.from({ length: storm.count }, connect));
  return { served: connected.length, failedAttempts };
}

/** SCRAM-SHA-256, as in RFC 5802, section 3. */
async function logIn(client: KafkaClient, { user, password }: Storm): Promise<void> {
  const say = async (text: string): Promise<string> => {
    const response = await client.ask(SASL_AUTHENTICATE, 1, { authBytes: Buffer.from(text) });
    assert.equal(response.errorCode, 0);
    return Buffer.from(response.authBytes).toString();
  };
  await client.ask(API_VERSIONS, 0, {});
  await client.ask(SASL_HANDSHAKE, 1, { mechanism: "SCRAM-SHA-256" });
  const first = `n=${user},r=${randomUUID()}`;
  const challenge = await say(`n,,${first}`);
  const [, nonce = "", salt = "", iterations] = /^r=(.+),s=(.+),i=(\d+)$/.exec(challenge) ?? [];
  salted ??= pbkdf2Sync(password, Buffer.from(salt, "base64"), Number(iterations), 32, "sha256");
  const clientKey = createHmac("sha256", salted).update("Client Key").digest();
  const last = `c=biws,r=${nonce}`;
  const signature = createHmac("sha256", createHash("sha256").update(clientKey).digest())
    .update(`${first},${challenge},${last}`)
    .digest();
  const proof = Buffer.from(clientKey.map((byte, at) => byte ^ (signature[at] ?? 0)));
  await say(`${last},p=${proof.toString("base64")}`);
}
