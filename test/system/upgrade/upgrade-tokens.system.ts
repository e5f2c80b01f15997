/** Principals of tokens keep their permissions and their groups during an upgrade and a rollback. */
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { keyOf } from "../../../src/agent/config/settings.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { DEFAULT_MODEL } from "../../../src/server/auth/index.ts";
import { policyOf, topicOf } from "../../access/principal-uses.ts";
import { clusterCredentials } from "../../support/cluster-credentials.ts";
import { TestIssuer } from "../../support/issuer.ts";
import { SUBJECTS } from "../../support/principals.ts";
import { makeFolder } from "../../support/program.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { commandOf, installRelease, PRESENT, replaceAll } from "./upgrade.ts";
import type { Version } from "./upgrade.ts";

/** A pattern stands for the rest of a principal that has a backslash. */
const MODEL = DEFAULT_MODEL.replace("r.sub == p.sub", "keyMatch(r.sub, p.sub)");
const POLICY = `${policyOf((principal) => principal.replace(/\\.*/, "*"))}
p, nobody, default, produce`;
const LATEST = { consistency: "linearizable" } as const;

function flagsOf(settings: object): string[] {
  return Object.entries(settings).flatMap(([name, value]) =>
    value === false ? [] : [`--${keyOf(name)}=${String(value)}`],
  );
}

test("a cluster with tokens is partly upgraded, rolled back and upgraded", async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder);
  const issuer = await TestIssuer.start(t);
  const secure = await clusterCredentials(1, { isShared: true });
  t.after(secure.remove);
  const { root: tls } = secure;
  const settings = { ...secure.settingsFor(0), ...issuer.settings };
  const { aclModelFile = "", aclPolicyFile = "", serverTlsCaFile = "" } = settings;
  writeFileSync(aclModelFile, MODEL);
  const operator = ["administer", "backup"].map((action) => `p, jwt:operator, *, ${action}`);
  writeFileSync(aclPolicyFile, [POLICY, ...operator].join("\n"));
  const options = { folder, flags: flagsOf(settings), main: released.main, tls };
  await using cluster = await ClusterProcesses.start(options);
  const clientOf = (subject: string, at: number) =>
    connect(`ipv4:${cluster.addresses[at % cluster.count] ?? ""}`, {
      tls: { ca: tls.ca },
      token: () => issuer.sign(subject),
    });
  const tokenFile = join(folder, "token");
  writeFileSync(tokenFile, await issuer.sign("operator"));
  const asOperator = ["--address", cluster.addresses.join(","), "--token-file", tokenFile];
  asOperator.push("--tls-ca-file", serverTlsCaFile);
  const backUp = (version: Version) =>
    commandOf(version, "backup", join(folder, "backup"), ...asOperator);

  const values: string[] = [];
  /** Each principal sends a job through another server, and rejects it. It owns its group and the dead letters. */
  const step = async (): Promise<void> => {
    const value = `job ${values.length}`;
    values.push(value);
    const uses = SUBJECTS.map(async (subject, at) => {
      await using client = clientOf(subject, at + values.length);
      const topic = client.topic(topicOf(at), { create: true });
      await topic.produce({ value }, { jobId: value });
      const worker = topic.consumer(`workers-${at}`, { follow: false, onError: () => undefined });
      await worker.run((job) => job.reject("it is bad"));
      await client.topic(topicOf(at)).offsets(LATEST);
      assert.deepEqual(await valuesIn(client, topicOf(at)), values);
      await using other = clientOf(SUBJECTS[(at + 1) % SUBJECTS.length] ?? "", at);
      await assert.rejects(other.deleteGroup(`workers-${at}`), { code: "PERMISSION_DENIED" });
    });
    await Promise.all(uses);
    await using own = cluster.only(values.length % cluster.count);
    await own.offsets(LATEST);
    for (const at of SUBJECTS.keys()) {
      assert.deepEqual(await valuesIn(own, `${topicOf(at)}.workers-${at}.dead`), values);
    }
  };

  const kept = await cluster.leader();
  for (const version of [PRESENT, released]) {
    await replaceAll(cluster, version, step, undefined, kept);
    await backUp(released);
  }
  await replaceAll(cluster, PRESENT, step);
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" });
  assert.equal(files.filter((name) => name.endsWith("jwt-keys.json")).length, cluster.count);
  await backUp(PRESENT);
});
