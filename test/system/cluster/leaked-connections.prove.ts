import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect as connectTls, createSecureContext } from "node:tls";
import type { SecureContext, TLSSocket } from "node:tls";
import type { Proof } from "../../prove/proof.ts";
import { credentials, writeServerFiles } from "../../support/credentials.ts";
import { AgentProcess } from "../support/agent.ts";
import { freePort } from "../support/ports.ts";

const LIMIT_MIB = 256;
const ATTEMPTS = 6_000;
const LOOPS = 8;
const PROTOCOLS = ["kafka", "h2", "http/1.1"] as const;
/** ApiVersions in version 0, without a client id. */
const API_VERSIONS = Buffer.from("0000000a00120000000000010000", "hex");

export const proof: Proof = {
  name: "leaked-connections",
  title: `a client opens ${ATTEMPTS} connections with TLS to a server with ${LIMIT_MIB} MiB, and closes none`,
  parts: PROTOCOLS.length,
  async run(part) {
    const protocol = PROTOCOLS[part] ?? assert.fail();
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      const made = await credentials();
      const files = writeServerFiles(folder, made);
      const kafkaPort = await freePort();
      const flags = [
        ...["--memory-limit", `${LIMIT_MIB}MiB`, "--kafka-port", `${kafkaPort}`],
        ...["--server-tls-cert-file", files.serverTlsCertFile],
        ...["--server-tls-key-file", files.serverTlsKeyFile],
        ...["--server-tls-ca-file", files.serverTlsCaFile],
      ];
      await using server = new AgentProcess({ dataDir: join(folder, "data"), flags });
      const rpcPort = Number((await server.ready).split(":")[1]);
      const port = protocol === "kafka" ? kafkaPort : rpcPort;
      const ca = made.authority.cert;
      const leaky = createSecureContext({ ...made.root, ca });
      const figures = { attempts: 0, opened: 0, memoryMiB: 0 };
      const leak = async (): Promise<void> => {
        while (figures.attempts < ATTEMPTS) {
          figures.attempts += 1;
          if (await isServed(port, protocol, leaky)) figures.opened += 1;
          const status = readFileSync(`/proc/${server.pid ?? 0}/status`, "latin1");
          const memoryMiB = Math.round(Number(/RssAnon:\s*(\d+)/.exec(status)?.[1]) / 1_024);
          figures.memoryMiB = Math.max(figures.memoryMiB, memoryMiB);
        }
      };
      await Promise.all(Array.from({ length: LOOPS }, leak));
      assert.ok(figures.opened >= 500 && figures.memoryMiB <= LIMIT_MIB, JSON.stringify(figures));
      const other = createSecureContext({ ...made.nobody, ca });
      assert.ok(await isServed(port, protocol, other), "another principal can connect");
      return figures;
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    const used = parts.map((figures, at) => `${figures["memoryMiB"]} MiB with ${PROTOCOLS[at]}`);
    return `another principal could connect, and the server had at most ${used.join(", ")}`;
  },
};

/** Opens a connection, makes one request, and leaves the connection open. */
function isServed(port: number, protocol: string, secureContext: SecureContext): Promise<boolean> {
  return new Promise((resolve) => {
    const options = { host: "127.0.0.1", port, secureContext, ALPNProtocols: [protocol] };
    const socket: TLSSocket = connectTls(options).on("error", () => undefined);
    socket.on("close", () => resolve(false));
    if (protocol === "h2") {
      connectHttp2(`https://localhost:${port}`, { createConnection: () => socket })
        .on("error", () => resolve(false))
        .request({ ":path": "/healthz" })
        .on("error", () => resolve(false))
        .on("data", () => resolve(true));
      return;
    }
    socket.on("data", () => resolve(true));
    socket.write(
      protocol === "kafka" ? API_VERSIONS : "GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n",
    );
  });
}
