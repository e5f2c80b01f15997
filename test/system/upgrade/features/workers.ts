/** Workers and controls across versions. Each topic has a group with the same name. */
import assert from "node:assert/strict";
import { connect } from "../../../../src/clients/node/index.ts";
import { until } from "../../../support/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import { clientOf } from "../upgrade.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const OPTIONS = { follow: false, attempts: 1, onError: () => undefined };
const LATEST = { consistency: "linearizable" } as const;

export async function workers({ cluster, released }: Scene): Promise<Part> {
  await assertWorkersOfBoth(cluster, released, "before");
  await assertControlsRefused(cluster, "before");
  return {
    afterUpgrade: (_, rest) =>
      rest.length > 0
        ? assertControlsRefused(cluster, "before")
        : assertWorkersOfBoth(cluster, released, "after"),
    lastUpgrade: { finish: () => assertPauseHolds(cluster, released, "before") },
  };
}

/** A present worker gives a record back at its close. One of the release fails it, and finishes the next one. */
async function assertWorkersOfBoth(
  cluster: ClusterProcesses,
  released: Version,
  name: string,
): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  await using old = await clientOf(released, cluster.addresses.join(","));
  const topic = client.topic(name, { create: true });
  for (const value of ["fails", "long", "good"]) await topic.produce({ key: "k", value });
  const consumer = topic.consumer(name, OPTIONS);
  await consumer.run((record) => {
    if (record.text() === "fails") throw new Error("present", { cause: "reason ".repeat(100) });
    void consumer.close({ timeoutMs: 0 });
    return new Promise((resolve) => record.signal.addEventListener("abort", resolve));
  });
  const seen: string[] = [];
  await old
    .topic(name)
    .consumer(name, OPTIONS)
    .run((record) => {
      seen.push(record.text());
      if (record.text() === "long") throw new Error("old");
    });
  assert.deepEqual(seen, ["long", "good"]);
  const errors: unknown[] = [];
  for await (const letter of client.topic(`${name}.${name}.dead`).records(LATEST)) {
    errors.push(letter.headerText("proglog-error"));
  }
  assert.match(errors.join("\n"), /^Error: present; cause: reason .*\nError: old$/);
}

/** Each server refuses, whatever its version, while one of them has the release. */
async function assertControlsRefused(cluster: ClusterProcesses, name: string): Promise<void> {
  for (const at of cluster.addresses.keys()) {
    await using client = cluster.only(at);
    await client.offsets(LATEST);
    await assert.rejects(client.changeGroup(name, { paused: true }), {
      message: /upgrade all servers/,
      retryable: false,
    });
    const limited = client.topic(name).consumer(name, { ...OPTIONS, ratePerSecond: 1 });
    await assert.rejects(limited.run(String), /upgrade all servers/);
    await assert.rejects(client.topic(name).produce({ value: "early" }, { delayMs: 1 }), {
      message: /upgrade all servers|earlier version/,
      retryable: false,
    });
  }
}

/** After the upgrade of all servers, a pause also holds a worker of the release. */
async function assertPauseHolds(
  cluster: ClusterProcesses,
  released: Version,
  name: string,
): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  await using old = await clientOf(released, cluster.addresses.join(","));
  // The leader may not know the version of the last server yet.
  let outcome: unknown;
  const pause = async (): Promise<boolean> => {
    outcome = await client.changeGroup(name, { paused: true }).then(({ paused }) => paused, String);
    return outcome === true;
  };
  await until(pause, () => String(outcome));
  await client.changeGroup(name, { redrive: [{ from: 1, to: 2 }] });
  const seen: string[] = [];
  const running = old
    .topic(name)
    .consumer(name, OPTIONS)
    .run((record) => seen.push(record.text()));
  await until(async () =>
    (await client.describeGroup(name)).topics.some(({ workers }) => workers.length > 0),
  );
  seen.push("resumed");
  await client.changeGroup(name, { paused: false });
  await running;
  assert.deepEqual(seen, ["resumed", "long"]);
}
