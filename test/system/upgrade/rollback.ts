/** Upgrades one cluster of a release and rolls it back, with all features that `features/index.ts` lists for it. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import type { Check, Part } from "./features/feature.ts";
import { FEATURES, MODERN_GROUPS } from "./features/index.ts";
import { startReleased, upgradeAndGoBack } from "./upgrade-run.ts";
import { installRelease, PRESENT, replaceAll, retryOnRelease } from "./upgrade.ts";
import type { Release, Version } from "./upgrade.ts";

type NamedPart = Part & { readonly name: string };

export function testRollback(release: Release): void {
  const title = `a cluster of ${release} is upgraded and rolled back, with its features in use`;
  test(title, needsClients("confluent"), (t) => run(t, release));
}

async function run(t: TestContext, release: Release): Promise<void> {
  const rows = FEATURES.filter(({ from }) => from.includes(release));
  assert.ok(rows.length > 0, `features/index.ts has no row for ${release}`);
  const folder = makeFolder(t);
  const archive = join(folder, "archive");
  const released = installRelease(folder, release);
  const upgraded = { ...PRESENT, flags: rows.flatMap((row) => row.upgradedFlags ?? []) };
  const flags = rows.flatMap((row) => row.flags ?? []);
  if (rows.some((row) => row.isArchived)) flags.push("--archive", archive);
  await using cluster = await startReleased(folder, released, flags);
  await using client = connect(cluster.addresses.join(","));

  const parts: NamedPart[] = [];
  const compare = async (address: string): Promise<void> => {
    await using own = connect(`ipv4:${address}`);
    await retryOnRelease(cluster, () => own.offsets({ consistency: "linearizable" }));
    for (const part of parts) await part.compare?.(own, address);
  };
  const scene = { t, cluster, released, client, folder, archive, compare };
  try {
    for (const { feature } of rows) parts.push({ name: feature.name, ...(await feature(scene)) });
    await upgradeAndGoBack(cluster, {
      released,
      upgraded,
      isModern: MODERN_GROUPS.includes(release),
      progress: () => Promise.all(parts.map(async (part) => await part.step?.())),
      afterUpgrade: inOrder(parts.map((part) => part.afterUpgrade)),
      afterReturn: inOrder(parts.map((part) => part.afterReturn)),
    });
    for (const part of parts) await part.stop?.();
    for (const address of cluster.addresses) await compare(address);
    for (const { name, afterRollback } of parts) {
      if (afterRollback) await t.test(`${name}, after the rollback`, afterRollback);
    }
    await upgradeForGood(t, cluster, upgraded, parts);
  } finally {
    for (const part of parts) await part.close?.();
  }
}

async function upgradeForGood(
  t: TestContext,
  cluster: ClusterProcesses,
  upgraded: Version,
  parts: readonly NamedPart[],
): Promise<void> {
  const own = parts.flatMap(({ name, lastUpgrade }) =>
    lastUpgrade ? [{ name, ...lastUpgrade }] : [],
  );
  if (own.length === 0) return;
  const progress = async (): Promise<void> => {
    await cluster.leader();
    await Promise.all(own.map(async (part) => await part.step?.()));
  };
  await replaceAll(cluster, upgraded, progress, inOrder(own.map((part) => part.afterUpgrade)));
  for (const { name, finish } of own) {
    if (finish) await t.test(`${name}, after the last upgrade`, finish);
  }
}

function inOrder(checks: readonly (Check | undefined)[]): Check {
  return async (at, rest) => {
    for (const check of checks) await check?.(at, rest);
  };
}
