import assert from "node:assert/strict";
import { test } from "node:test";
import { EXIT } from "../../../src/cli/exit-codes.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { NEEDS_SEAWEED } from "../../support/seaweed.ts";
import { AgentProcess } from "../support/agent.ts";
import { Lab } from "./lab.ts";
import { startFromEmpty } from "./starts.ts";

test("servers with an archive in S3", NEEDS_SEAWEED, async (t) => {
  await using lab = await Lab.open();

  await t.test("start from an empty directory, and end when they are replaced", async () => {
    await startFromEmpty(lab, 3, 2);
  });

  const cases = [
    ["a wrong key", lab.location("wrong"), { AWS_SECRET_ACCESS_KEY: "wrong" }, /credentials|key/i],
    ["a missing bucket", "s3://missing/shop", {}, /bucket/],
  ] as const;
  for (const [what, location, changed, said] of cases) {
    await t.test(`accept appends with ${what}, but do not restore`, async () => {
      const flags = ["--archive", location];
      const env = { ...lab.env, ...changed };
      await using server = new AgentProcess({ dataDir: lab.newDirectory(), flags, env });
      const restores = [...flags, "--archive-restore"];
      await using other = new AgentProcess({ dataDir: lab.newDirectory(), flags: restores, env });
      await using client = connect(await server.ready);
      await using operator = new ClusterClient(await server.ready);
      await server.says(/archive\.failed/);
      await client.produce({ value: "kept" });
      assert.match((await operator.ask("GetStatus", {})).archive?.problem ?? "", said);
      assert.equal(await other.ended, EXIT.configuration);
      assert.match(other.stderr, said);
    });
  }
});
