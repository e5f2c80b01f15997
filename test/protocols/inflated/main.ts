/** Decodes the inflated requests of one protocol, and prints the name of each before it does. */
import assert from "node:assert/strict";
import { writeSync } from "node:fs";
import { errorText, seededRandom } from "../../../src/base/index.ts";
import { grpcRequests } from "./grpc.ts";
import { jsonRequests } from "./json.ts";
import { kafkaRequests } from "./kafka.ts";
import { peerRequests } from "./peers.ts";

const PROTOCOLS = {
  grpc: grpcRequests,
  json: jsonRequests,
  kafka: kafkaRequests,
  peers: peerRequests,
};
const ANY_LIMIT = /more than \d+|at most \d+|exceed \d+|size limit is \d+|too many|deeper than/;

const [protocol, seed] = process.argv.slice(2);
const requests = PROTOCOLS[protocol as keyof typeof PROTOCOLS](seededRandom(Number(seed)));
// The timers between the steps of large JSON do not keep a process alive.
const keepAlive = setInterval(() => undefined, 60_000);
for (const { name, decode, error = ANY_LIMIT } of requests) {
  writeSync(1, `${name}\n`);
  await assert.rejects(Promise.resolve().then(decode), ({ message, cause }: Error) =>
    error.test(`${message}: ${errorText(cause)}`),
  );
}
clearInterval(keepAlive);
