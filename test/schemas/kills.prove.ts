import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Proof, total } from "../prove/proof.ts";
import { cleanEnvironment } from "../support/program.ts";
import { until } from "../support/until.ts";
import { AgentProcess } from "../system/support/agent.ts";
import { startReleased } from "../system/upgrade/upgrade-run.ts";
import {
  assertNothingDecoded,
  assertSchemasRefused,
} from "../system/upgrade/features/early-schemas.ts";
import { installRelease, PRESENT, replaceAll } from "../system/upgrade/upgrade.ts";
import { Ledger } from "./ledger.ts";
import { RegistryApi } from "./registry-api.ts";

const KILLS = 8;
const WRITERS = 6;
const REGISTRATIONS_PER_STEP = 50;

export const proof: Proof = {
  name: "schema-ids",
  title:
    "an id keeps its schema: an upgrade from 0.3.0, writers on three servers, kills, a backup and a restore",
  parts: 1,
  async run() {
    const folder = mkdtempSync(join(tmpdir(), "proglog-schemas-"));
    using _ = { [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
    await using cluster = await startReleased(folder, installRelease(folder, "0.3.0"));
    await assertNothingDecoded(cluster.addresses[0] ?? "");
    await replaceAll(
      cluster,
      PRESENT,
      () => cluster.leader(),
      async (at, rest) => {
        if (rest.length > 0) await assertSchemasRefused(cluster, at);
      },
    );

    const violations: string[] = [];
    const ledger = new Ledger((message) => violations.push(message));
    const apiAt = (at: number): RegistryApi => new RegistryApi(cluster.addresses[at % 3] ?? "");
    /** All writers are at work when the action begins. */
    const during = async (action: () => Promise<unknown>): Promise<void> => {
      const start = ledger.acknowledged;
      const hasDone = (steps: number): boolean =>
        ledger.acknowledged >= start + steps * REGISTRATIONS_PER_STEP;
      const writers = Array.from({ length: WRITERS }, (_, at) =>
        until(() => ledger.register(apiAt(at), apiAt(at + 1)).then(() => hasDone(2))),
      );
      await Promise.all([until(() => hasDone(1)).then(action), ...writers]);
    };
    for (let kill = 0; kill < KILLS; kill++) {
      const victim = ((await cluster.leader()) + (kill % 4 === 3 ? 1 : 0)) % 3;
      await during(() => cluster.end(victim, "SIGKILL"));
      await cluster.run(victim);
    }
    for (const at of cluster.addresses.keys()) await ledger.compare(apiAt(at));

    const archive = join(folder, "archive");
    const dataDir = join(folder, "restored");
    for (const args of [
      ["backup", archive, "--address", cluster.addresses.join(",")],
      ["restore", archive, "--data-dir", dataDir],
    ]) {
      execFileSync(process.execPath, [PRESENT.main, ...args], {
        env: cleanEnvironment(),
        stdio: "pipe",
      });
    }
    await using server = new AgentProcess({ dataDir });
    const restored = new RegistryApi(await server.ready);
    await ledger.compare(restored);
    for (let call = 0; call < 2; call++) assert.ok(await ledger.register(restored, restored));
    assert.deepEqual(violations, []);
    return { kills: KILLS, registrations: ledger.acknowledged };
  },
  summary: (parts) =>
    `${total(parts, "registrations")} registrations and ${total(parts, "kills")} kills; no id or version was lost or had two schemas`,
};
