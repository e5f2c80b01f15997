/** A program for the package `@example/proglog`. It is valid as JavaScript and as strict TypeScript. */
export const SCOPED_PROGRAM = `
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createRequire } from "node:module";
import { connect, ProglogError } from "@example/proglog";
import { startAgent } from "@example/proglog/agent";
import { connect as connectByHttp } from "@example/proglog/browser";
import { openLog } from "@example/proglog/log";
import { startTestServer } from "@example/proglog/testing";

const require = createRequire(import.meta.url);
for (const entry of ["/agent", "/browser", "/log", "/testing"]) require("@example/proglog" + entry);
assert.equal(require("@example/proglog").ProglogError, ProglogError);
// @ts-expect-error: with a missing declaration, this would compile.
await assert.rejects(async () => await openLog(1));
await (await openLog("embedded")).close();

const threads = new EventEmitter();
process.on("worker", (worker) => worker.once("message", () => threads.emit("answered")));

// A thread of the pool builds the archive's packs.
const archived = once(threads, "answered");
const ports = { bindAddr: "127.0.0.1:0", rpcPort: 0, httpPort: 0, kafkaPort: 0 };
const agent = await startAgent({ ...ports, dataDir: "data", archive: "archive", segmentBytes: 2 ** 20 });
await agent.whenReady;
const client = connect(agent.rpcAddress);
for (let n = 0; n < 5; n++) await client.produce({ value: new Uint8Array(900_000) });
await archived;
await client.close();
await agent.close();

const server = await startTestServer();
assert.equal((await connectByHttp(server.httpUrl).produce({ value: "a" })).offset, 0);

// Another thread parses schemas.
const parsed = once(threads, "answered");
const registered = await fetch(server.schemaRegistry + "/subjects/orders-value/versions", {
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify({ schemaType: "JSON", schema: '{"type":"object"}' }),
});
assert.equal(registered.status, 200);
await parsed;

const page = await (await fetch(server.consoleUrl)).text();
const script = await (await fetch(server.httpUrl + /\\/console\\/assets\\/[^"]+\\.js/.exec(page))).text();
console.log(script.match(/(?<=import \\{ connect \\} from ")[^"]+/g)?.join());
await server.close();
`;
