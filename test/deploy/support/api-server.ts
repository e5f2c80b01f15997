/** The part of an API server that helm needs to look up a release. */
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { makeFolder } from "../../support/program.ts";
import type { KubeObject } from "./rendered.ts";

/** The names of the chart's kinds in the paths of an API server. */
const RESOURCES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  v1: {
    ConfigMap: "configmaps",
    Pod: "pods",
    Service: "services",
    ServiceAccount: "serviceaccounts",
  },
  "apps/v1": { StatefulSet: "statefulsets" },
  "policy/v1": { PodDisruptionBudget: "poddisruptionbudgets" },
};

/** The API server's response to discovery requests. */
function discovery(): Record<string, unknown> {
  const lists = Object.entries(RESOURCES).map(([groupVersion, kinds]) => {
    const resources = Object.entries(kinds).map(([kind, name]) => {
      return { kind, name, singularName: "", namespaced: true, verbs: ["get"] };
    });
    const path = groupVersion === "v1" ? "/api/v1" : `/apis/${groupVersion}`;
    return [path, { kind: "APIResourceList", groupVersion, resources }] as const;
  });
  const groups = ["apps", "policy"].map((name) => {
    const version = { groupVersion: `${name}/v1`, version: "v1" };
    return { name, versions: [version], preferredVersion: version };
  });
  return {
    ...Object.fromEntries(lists),
    "/version": { major: "1", minor: "34", gitVersion: "v1.34.0" },
    "/api": { kind: "APIVersions", versions: ["v1"] },
    "/apis": { kind: "APIGroupList", apiVersion: "v1", groups },
  };
}

/** Serves a StatefulSet and its pods, by their names; if `isOrphaned`, only the pods. Returns the path of a kubeconfig. */
export async function clusterThatRuns(
  t: TestContext,
  set: KubeObject,
  pods: Readonly<Record<string, object>>,
  isOrphaned = false,
): Promise<string> {
  const owner = {
    "meta.helm.sh/release-name": "proglog",
    "meta.helm.sh/release-namespace": "logs",
  };
  const annotations = { ...set.metadata.annotations, ...owner };
  const running = { ...set, metadata: { ...set.metadata, annotations } };
  const path = "/apis/apps/v1/namespaces/logs/statefulsets";
  const list = {
    kind: "StatefulSetList",
    apiVersion: "apps/v1",
    items: isOrphaned ? [] : [running],
  };
  const answers: Readonly<Record<string, unknown>> = {
    ...discovery(),
    [path]: list,
    [`${path}/proglog`]: isOrphaned ? undefined : running,
    ...Object.fromEntries(
      Object.entries(pods).map(([name, pod]) => [
        `/api/v1/namespaces/logs/pods/${name}`,
        { kind: "Pod", apiVersion: "v1", ...pod },
      ]),
    ),
  };
  const server = createServer((request, response) => {
    const { pathname } = new URL(request.url ?? "/", "http://localhost");
    const answer = answers[pathname];
    const missing = { kind: "Status", status: "Failure", reason: "NotFound", code: 404 };
    response.writeHead(answer === undefined ? 404 : 200, { "content-type": "application/json" });
    response.end(JSON.stringify(answer ?? missing));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  const file = join(makeFolder(t), "kubeconfig");
  const config = {
    apiVersion: "v1",
    kind: "Config",
    "current-context": "here",
    clusters: [{ name: "here", cluster: { server: `http://127.0.0.1:${port}` } }],
    contexts: [{ name: "here", context: { cluster: "here", user: "here" } }],
    users: [{ name: "here", user: {} }],
  };
  writeFileSync(file, JSON.stringify(config));
  return file;
}
