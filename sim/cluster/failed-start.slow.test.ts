import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DIRECTORY } from "../replica/machine.ts";
import { FleetLab } from "../scenarios/cluster/fleet-lab.ts";
import type { Host } from "./host.ts";

const CALLS_MAX = 500;

/** Fails the n-th disk call of a start, for each n. The fleet reports any error but `STORAGE_FAILED`. */
async function failEachCall(
  prepare: (lab: FleetLab, host: Host) => Promise<void> | void,
): Promise<void> {
  for (let nth = 1; nth <= CALLS_MAX; nth++) {
    const lab = new FleetLab({ hosts: 1, expect: 1 });
    const [host] = lab.cluster.machines as [Host];
    await prepare(lab, host);
    const failure = host.disk.inject({ nth }, { error: "EIO" });
    lab.cluster.restart(host);
    await lab.until("the server has started", () => host.served !== undefined);
    assert.deepEqual(lab.violations, [], `call ${nth}`);
    if (failure.hits === 0) return;
  }
  assert.fail(`a start makes more than ${CALLS_MAX} calls`);
}

describe("an I/O error is reported as STORAGE_FAILED, and the next start succeeds", () => {
  test("at each disk call of a first start", () => failEachCall(() => undefined));

  test("at each disk call of a restart", () =>
    failEachCall(async (lab, host) => {
      await lab.leader();
      for (let i = 0; i < 3; i++) await lab.append(host, "x".repeat(1_500));
      host.crash("kill");
      // The replica then has to scan the sealed segments.
      for (const name of host.disk.medium.names(DIRECTORY)) {
        if (name.endsWith(".index")) host.disk.medium.remove(`${DIRECTORY}/${name}`);
      }
    }));
});
