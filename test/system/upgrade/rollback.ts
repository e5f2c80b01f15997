/** Rolls a partial upgrade back and then completes it, with the features of one run in `features/index.ts`. */
import { join } from "node:path";
import type { TestContext } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import type { Check, Part } from "./features/feature.ts";
import type { Run } from "./features/index.ts";
import { startReleased, upgradeTwice } from "./upgrade-run.ts";
import { installRelease, retryOnRelease } from "./upgrade.ts";

type NamedPart = Part & { readonly name: string };

export async function runRollback(
  t: TestContext,
  { features, flags, isModern }: Run,
): Promise<void> {
  const folder = makeFolder(t);
  const archive = join(folder, "archive");
  const released = installRelease(folder);
  await using cluster = await startReleased(folder, released, [...flags, "--archive", archive]);
  await using client = connect(cluster.addresses.join(","));

  const parts: NamedPart[] = [];
  const compare = async (address: string): Promise<void> => {
    await using own = connect(`ipv4:${address}`);
    await retryOnRelease(cluster, () => own.offsets({ consistency: "linearizable" }));
    for (const part of parts) await part.compare?.(own, address);
  };
  const scene = { t, cluster, released, client, folder, archive, compare };
  let steps = 0;
  const progress = async (): Promise<void> => {
    await Promise.all(parts.map(async (part) => await part.step?.()));
    steps += 1;
  };
  try {
    for (const feature of features) parts.push({ name: feature.name, ...(await feature(scene)) });
    await upgradeTwice(cluster, {
      released,
      isModern,
      progress,
      afterUpgrade: inOrder(parts.map((part) => part.afterUpgrade)),
      afterReturn: inOrder(parts.map((part) => part.afterReturn)),
    });
    for (const part of parts) await part.stop?.();
    for (const address of cluster.addresses) await compare(address);
    for (const { name, atEnd } of parts) {
      if (atEnd) await t.test(`${name}, after the upgrade`, atEnd);
    }
    t.diagnostic(`each feature has made ${steps} steps`);
  } finally {
    for (const part of parts) await part.close?.();
  }
}

function inOrder(checks: readonly (Check | undefined)[]): Check {
  return async (at, rest) => {
    for (const check of checks) await check?.(at, rest);
  };
}
