import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { get } from "node:https";
import type { IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";

import { asZstd } from "../support/compressed.ts";
import { freePorts, makeFolder, runProgram, startProgram } from "../support/program.ts";

const REFLECTION = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
/** A request with the field `list_services`. */
const LIST_SERVICES = Buffer.of(7 * 8 + 2, 0);
/** Content above 1 MiB is decompressed in a worker thread. */
const LARGE_BYTES = 2_000_000;
const INFLATE = `
const { inflateInChunks } = require("./node_modules/proglog/dist/bundle/storage-compression.js");
let bytes = 0;
const options = { bytesMax: ${LARGE_BYTES}, codec: 4, take: ({ length }) => void (bytes += length) };
inflateInChunks(fs.readFileSync(process.argv[1]), options).then(() => console.log(bytes));`;

/** Starts a collector of traces, and returns its URL and the bodies that it receives. */
async function startCollector(t: TestContext): Promise<{ url: string; bodies: Buffer[] }> {
  const bodies: Buffer[] = [];
  const server = createServer((request, response) => {
    void buffer(request).then((body) => response.end(void bodies.push(body)));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, bodies };
}

interface Runtime {
  /** The command and arguments before the file of the command line. Default: its first line decides. */
  readonly launcher?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Further variables, for the server alone. */
  readonly serverEnv?: Readonly<Record<string, string>>;
}

/**
 * Uses each library that the package in `project` loads only on use: for certificates, a settings
 * file, an access list, metrics, traces, reflection and zstd.
 */
export async function useLibraries(
  t: TestContext,
  project: string,
  runtime: Runtime = {},
): Promise<void> {
  const folder = makeFolder(t);
  const at = (name: string): string => join(folder, name);
  const main = join(project, "node_modules", "proglog", "dist", "cli", "main.js");
  const [command, ...before] = [...(runtime.launcher ?? []), main];
  const proglog = (...args: string[]): string =>
    runProgram(command, [...before, ...args], { cwd: folder, env: { ...runtime.env } });

  proglog("certs", "init", "--dir", folder);
  const issue = ["certs", "issue", "--dir", folder, "--kind"];
  proglog(...issue, "server", "--name", "localhost", "--host", "127.0.0.1");
  for (const name of ["root", "guest"]) proglog(...issue, "client", "--name", name);
  const actions = ["produce", "consume", "administer"];
  writeFileSync(at("policy.csv"), actions.map((action) => `p, root, *, ${action}\n`).join(""));
  writeFileSync(
    at("proglog.yaml"),
    "server-tls-ca-file: ca.pem\nserver-tls-cert-file: localhost.pem\n" +
      "server-tls-key-file: localhost-key.pem\nacl-policy-file: policy.csv\ntrace-sampling: 1\n",
  );
  const collector = await startCollector(t);
  const env = {
    ...runtime.env,
    ...runtime.serverEnv,
    ...freePorts(at("data")),
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.url,
  };
  const args = [...before, "agent", "--config-file", "proglog.yaml"];
  const server = await startProgram(t, command, args, { cwd: folder, env });

  const as = (name: string): string[] =>
    `--address ${server.grpc} --tls-ca-file ca.pem --tls-cert-file ${name}.pem --tls-key-file ${name}-key.pem`.split(
      " ",
    );
  proglog("produce", "--value", "allowed", ...as("root"));
  assert.throws(() => proglog("produce", "--value", "denied", ...as("guest")), /guest/);
  assert.equal(proglog("consume", ...as("root")), "allowed\n");

  const pem = (name: string): Buffer => readFileSync(at(`${name}.pem`));
  const tls = { ca: pem("ca"), cert: pem("root"), key: pem("root-key") };
  const request = get(`https://${server.http}/metrics`, { ...tls, agent: false });
  const [response] = (await once(request, "response")) as [IncomingMessage];
  assert.match(await text(response), /^proglog_spans_total [1-9]/m);

  // grpc-js would send the IP address as the server's name, which Node 26 refuses.
  const named = { "grpc.ssl_target_name_override": "localhost" };
  const grpc = new Client(server.grpc, credentials.createSsl(tls.ca, tls.key, tls.cert), named);
  const asItIs = (bytes: Buffer): Buffer => bytes;
  const stream = grpc.makeBidiStreamRequest(REFLECTION, asItIs, asItIs);
  stream.end(LIST_SERVICES);
  assert.ok((await buffer(stream)).includes("grpc.health.v1.Health"));
  grpc.close();

  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
  assert.ok(Buffer.concat(collector.bodies).includes("log.v1.Log/"));

  writeFileSync(at("large.zst"), asZstd(new Uint8Array(LARGE_BYTES)));
  const inflated = runProgram(process.execPath, ["-e", INFLATE, at("large.zst")], { cwd: project });
  assert.equal(inflated, `${LARGE_BYTES}\n`);
}
