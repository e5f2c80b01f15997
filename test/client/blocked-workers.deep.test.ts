/** Leases are extended while the event loop of their worker is blocked. The server needs its own process. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { leaseKeepersOf } from "../../src/clients/node/consume/lease-keeper.ts";
import { connect } from "../../src/clients/node/index.ts";
import { decodeWorkResponse, encodeWorkRequest } from "../../src/api/codecs/index.ts";
import { userLine } from "../../src/server/auth/index.ts";
import { credentials, writeServerFiles } from "../support/credentials.ts";
import { makeFolder } from "../support/program.ts";
import { startCli } from "../support/server.ts";

const PATIENCE_MS = 60_000;
const LOOK_MS = 10;

for (const security of ["plaintext", "TLS", "password"]) {
  test(`${security}: the keeper extends leases during a block, and leaves out refused ones`, async (t) => {
    const folder = makeFolder(t);
    const made = await credentials();
    const pair = security === "TLS" ? made.root : {};
    const tls = security === "plaintext" ? undefined : { ...pair, ca: made.authority.cert };
    const user = security === "password" ? { username: "root", password: "secret" } : undefined;
    const flags = Object.entries(tls ? writeServerFiles(folder, made) : {}).map(
      ([name, path]) => `--${name.replace(/[A-Z]/g, "-$&").toLowerCase()}=${path}`,
    );
    if (user !== undefined) {
      writeFileSync(join(folder, "users"), await userLine(user.username, user.password));
      flags.push("--basic-auth", "--kafka-users-file", join(folder, "users"));
    }
    const server = await startCli(t, ["agent", "--data-dir", join(folder, "data"), ...flags]);
    const address = server.grpc;
    await using client = connect(address, { tls, ...user });
    await client.produce({ value: "job" });
    const connection = new Connection(address, { tls, ...user });
    t.after(() => connection.close());
    const settings = { leaseMs: PATIENCE_MS };
    const call = {
      topic: "default",
      group: "g",
      worker: "w",
      requestId: "",
      runRecords: 1,
      settings,
    };
    const poll = encodeWorkRequest({ ...call, results: [], maxLeases: 1, waitMs: 30_000 });
    const { leases } = await connection.unary("Work", poll, decodeWorkResponse, {
      timeoutMs: PATIENCE_MS,
    });
    const tokens = leases.map(({ lease }) => lease);

    const keeper = leaseKeepersOf(connection)?.() ?? assert.fail();
    t.after(() => keeper.close());
    const results = [...tokens, "unknown"].map(
      (lease) => ({ lease, offset: 0, outcome: "extend" }) as const,
    );
    keeper.keep({ ...call, results, maxLeases: 0, waitMs: 0 }, 0);
    let kept = keeper.takeKept();
    for (let ms = 0; kept === undefined && ms < PATIENCE_MS; ms += LOOK_MS) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOOK_MS);
      kept = keeper.takeKept();
    }
    assert.deepEqual([...(kept?.leases ?? [])], [tokens[0]]);
  });
}
