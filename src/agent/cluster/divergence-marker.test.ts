import assert from "node:assert/strict";
import { test } from "node:test";
import { silentObserver } from "#base";
import type { DataDirectory } from "#storage/log";
import { DivergenceMarker } from "./divergence-marker.ts";

function setUp() {
  const files = new Map<string, Uint8Array>();
  const directory = {
    path: "data",
    meta: { clusterId: "c1", replicaId: 7 } as DataDirectory["meta"],
    readSmallFile: (name: string) => Promise.resolve(files.get(name)),
    replaceSmallFile: (name: string, bytes: Uint8Array): Promise<void> =>
      Promise.resolve(void files.set(name, bytes)),
  };
  return { files, directory, marker: new DivergenceMarker(directory, silentObserver) };
}

test("the marker applies only to the cluster and the replica that wrote it", async () => {
  const { directory, marker } = setUp();
  const { meta } = directory;
  marker.save(12);
  assert.equal(await marker.read(), 12);
  for (const change of [{ clusterId: "c2" }, { replicaId: 8 }]) {
    directory.meta = { ...meta, ...change };
    assert.equal(await marker.read(), 0);
  }
});

test("a failed write is retried at shutdown", async (t) => {
  const { directory, marker } = setUp();
  t.mock.method(directory, "replaceSmallFile", () => Promise.reject(new Error("ENOSPC")), {
    times: 1,
  });
  marker.save(12);
  await marker.close();
  assert.equal(await marker.read(), 12);
});

test("a damaged marker is rejected", async () => {
  const { files, marker } = setUp();
  files.set("diverged", new Uint8Array(8));
  await assert.rejects(marker.read(), { code: "CONFIGURATION", message: /diverged is damaged/ });
});
