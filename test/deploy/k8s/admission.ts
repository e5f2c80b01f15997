/** Validates the chart's objects with the API server, without machines to run them. */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { Figures } from "../../prove/proof.ts";
import { CHART } from "../support/helm.ts";
import { caseNames, render } from "../support/rendered.ts";
import type { Lab, Output } from "./lab.ts";

/** Pod Security rejects the chart's test pod, and only warns about what creates pods. */
const UNRESTRICTED =
  /Warning: would violate PodSecurity[^]*Forbidden[^]*violates PodSecurity "restricted/;

/**
 * Mistakes that the server must reject. Otherwise its acceptance of the other objects would prove
 * nothing.
 */
const BROKEN: readonly (readonly [from: string, to: string, message: RegExp])[] = [
  ["publishNotReadyAddresses", "publishNotReadyAddreses", /unknown field "spec.publishNotReadyAdd/],
  ['"podManagementPolicy":"Parallel"', '"podManagementPolicy":"Paralel"', /podManagementPolicy: /],
  ['"service":"readiness"', '"servic":"readiness"', /unknown field .*servic/],
  ['"maxUnavailable":1', '"maxUnavailable":-1', /maxUnavailable: Invalid value/],
  ['"allowPrivilegeEscalation":false', '"allowPrivilegeEscalation":true', UNRESTRICTED],
  ['"runAsNonRoot":true', '"runAsNonRoot":false', UNRESTRICTED],
];

/** Changes of a running release, and whether Kubernetes lets a StatefulSet change in this way. */
const CHANGES: readonly (readonly [set: string, isAllowed: boolean])[] = [
  ["config.log-level=debug", true],
  ["replicas=5,cluster.bootstrapExpect=3", true],
  ["image.tag=other", true],
  ["resources.limits.memory=2Gi", true],
  ["minReadySeconds=10", true],
  ["persistence.size=20Gi", false],
  ["persistence.storageClass=fast", false],
];

export async function judgeObjects(lab: Lab): Promise<Figures> {
  const apply = (input: string, ...flags: readonly string[]): Promise<Output> =>
    lab.kubectl(["apply", "--validate=strict", "--filename", "-", ...flags], input);
  const judge = (input: string): Promise<Output> => apply(input, "--dry-run=server");
  // Pods need this account, and there is no controller manager to create it.
  await lab.kubectl(["create", "serviceaccount", "default"]);
  let objects = 0;
  for (const name of caseNames()) {
    const values = join(CHART, "ci", `${name}-values.yaml`);
    const template = ["template", "proglog", CHART, "--values", values, "--dry-run=server"];
    const { stdout, stderr } = await judge(await lab.helm(template));
    assert.doesNotMatch(stderr, /PodSecurity|unknown field|deprecated/i, name);
    objects += stdout.trim().split("\n").length;
  }
  const text = await manifestOf();
  for (const [from, to, message] of BROKEN) {
    assert.ok(text.includes(from), from);
    await assert.rejects(judge(text.replaceAll(from, to)), { message }, to);
  }
  await apply(text);
  // An upgrade does not change the test pod: helm creates it anew for each test.
  await lab.kubectl(["delete", "pods", "--all"]);
  for (const [set, isAllowed] of CHANGES) {
    const judged = judge(await manifestOf(...set.split(",")));
    if (isAllowed) await judged;
    else await assert.rejects(judged, { message: /updates to statefulset spec/ }, set);
  }
  return { objects, rejected: BROKEN.length, changes: CHANGES.length };
}

/**
 * The objects of the default values. Not as a `List`, whose fields kubectl would validate instead
 * of the server.
 */
async function manifestOf(...set: readonly string[]): Promise<string> {
  const objects = await render({ values: "default", set, kubeVersion: "1.34.3" });
  return objects.map((object) => JSON.stringify(object)).join("\n---\n");
}
