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
  return {
    async afterUpgrade(_, rest) {
      if (rest.length > 0) return;
      await assertWorkersOfBoth(cluster, released, "after");
      await assertPauseHolds(cluster, released, "before");
    },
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
  assert.match(errors.join("\n"), /^Error: present; cause: reason .*\nError: old \(at .*\)$/);
}

/** After the upgrade of all servers, a pause also holds a worker of the release. */
async function assertPauseHolds(
  cluster: ClusterProcesses,
  released: Version,
  name: string,
): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  await using old = await clientOf(released, cluster.addresses.join(","));
  await client.changeGroup(name, { paused: true });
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
