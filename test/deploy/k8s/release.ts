/** The chart as a release in use, with the operations of operators and several failures. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { lookup } from "node:dns/promises";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { connect, type ConnectOptions } from "../../../src/clients/node/index.ts";
import { root } from "../../support/root.ts";
import { run } from "../../system/support/mounts.ts";
import { CHART } from "../support/helm.ts";
import { DNS_DOMAIN, type Lab, MACHINE_IP, NAMESPACE, type Pod, until } from "./lab.ts";
import { KAFKA_TOPIC, KAFKA_USER, type KafkaAccess, useKafka } from "./outside.ts";

const MAIN = join(root, "dist", "cli", "main.js");
const NAME = "proglog";
/** The chart's default. */
const SERVERS = 3;
/** The most that the chart is scaled to. */
const SERVERS_MAX = 5;
/** The server that loses its disk needs another one. */
const VOLUMES = SERVERS_MAX + 2;
/** Each server waits for the disruption budget and for its volume. */
const WAIT = ["--wait", "--timeout", "6m"];
const UPGRADE = ["upgrade", NAME, CHART, "--reuse-values", "--set"];
/** The built-in model knows neither a superuser nor patterns, so no client would work without this. */
const MODEL = `[request_definition]
r = sub, obj, act
[policy_definition]
p = sub, obj, act
[policy_effect]
e = some(where (p.eft == allow))
[matchers]
m = r.sub == "root" || r.sub == p.sub && keyMatch(r.obj, p.obj) && keyMatch(r.act, p.act)
`;
/** The chart's defaults and what they require, and Kafka for clients outside. */
const VALUES = {
  image: { repository: "localhost/proglog", tag: "test" },
  gossip: { existingSecret: "proglog-gossip" },
  tls: { mode: "secret", existingSecret: "proglog-tls" },
  smoke: { existingSecret: "proglog-root" },
  persistence: { size: "1Gi" },
  ports: { kafka: 9092, kafkaExternal: 9094 },
  kafka: { existingSecret: "proglog-kafka" },
  externalAccess: { mode: "nodePort", nodePort: { host: MACHINE_IP } },
  acl: { model: MODEL, policy: `p, ${KAFKA_USER}, ${KAFKA_TOPIC}, *` },
  // Like the ids of OpenShift.
  userId: 1_000_680_000,
  extraVolumes: [{ name: "extra", emptyDir: {} }],
  extraVolumeMounts: [{ name: "extra", mountPath: "/extra" }],
};
/** The chart's default. */
const KAFKA_BASE_PORT = 30_940;

/** The parts of `proglog cluster status --json` that the steps look at. */
interface ClusterStatus {
  readonly leader: string;
  readonly next: number;
  readonly members: readonly {
    readonly name: string;
    readonly role: string;
    readonly replica_id: number;
  }[];
}

/**
 * Pods are addressed directly, because the lab itself has no kube-proxy. Clients in the cluster use
 * the Service.
 */
function addressOf(pod: string): string {
  return `${pod}.${NAME}-headless.${NAMESPACE}.svc.${DNS_DOMAIN}:8400`;
}

export class Release {
  readonly #lab: Lab;
  readonly #values: string;
  readonly #certificates: string;
  readonly #password = randomBytes(16).toString("hex");
  readonly addresses: string = podNames(SERVERS).map(addressOf).join(",");

  constructor(lab: Lab) {
    this.#lab = lab;
    this.#values = join(lab.folder, "values.json");
    this.#certificates = join(lab.folder, "certificates");
  }

  get options(): ConnectOptions {
    const at = (name: string): string => join(this.#certificates, name);
    return { tls: { caFile: at("ca.pem"), certFile: at("root.pem"), keyFile: at("root-key.pem") } };
  }

  /** What an operator creates before the chart, as the chart's README describes it. */
  async prepare(): Promise<void> {
    writeFileSync(this.#values, JSON.stringify(VALUES));
    mkdirSync(this.#certificates, { mode: 0o700 });
    const certs = (...args: readonly string[]): Promise<string> =>
      this.#proglog("certs", ...args, "--dir", this.#certificates);
    await certs("init");
    const service = `${NAME}.${NAMESPACE}.svc`;
    for (const pod of podNames(SERVERS_MAX)) {
      const own = `${pod}.${NAME}-headless.${NAMESPACE}.svc.${DNS_DOMAIN}`;
      const names = [own, service, `${service}.${DNS_DOMAIN}`, MACHINE_IP];
      const hosts = names.flatMap((host) => ["--host", host]);
      await certs("issue", "--kind", "peer", "--name", pod, "--cluster-name", "proglog", ...hosts);
    }
    await certs("issue", "--kind", "client", "--name", "root");
    await this.#lab.kubectl(["apply", "--filename", "-"], volumes(this.#lab.folder));
    const secret = (name: string, ...from: readonly string[]): Promise<unknown> =>
      this.#lab.kubectl(["create", "secret", "generic", name, ...from]);
    const file = (key: string, name: string): string =>
      `--from-file=${key}=${join(this.#certificates, name)}`;
    const gossipKey = randomBytes(32).toString("base64");
    await secret("proglog-gossip", `--from-literal=gossip-key=${gossipKey}`);
    const peers = podNames(SERVERS_MAX).flatMap((pod) => [
      file(`${pod}.crt`, `${pod}.pem`),
      file(`${pod}.key`, `${pod}-key.pem`),
    ]);
    const authority = file("ca.crt", "ca.pem");
    await secret("proglog-tls", authority, ...peers);
    const own = [file("tls.crt", "root.pem"), file("tls.key", "root-key.pem")];
    await secret("proglog-root", authority, ...own);
    const user = await this.#lab.command(
      process.execPath,
      [MAIN, "kafka-user", KAFKA_USER],
      this.#password,
    );
    await secret("proglog-kafka", `--from-literal=kafka-users=${user.stdout}`);
  }

  async install(): Promise<string> {
    await this.#lab.helm(["install", NAME, CHART, "--values", this.#values, ...WAIT]);
    const pods = await this.#untilReady(SERVERS);
    return `on ${new Set(pods.map(({ spec }) => spec.nodeName)).size} machines`;
  }

  /** The address of each single server, once DNS no longer has that of its former pod. */
  async servers(): Promise<string[]> {
    for (const { metadata, status } of await this.#untilReady(SERVERS)) {
      const [host = ""] = addressOf(metadata.name).split(":");
      await until(
        `DNS knows ${host}`,
        async () => (await lookup(host, 4)).address === status.podIP,
      );
    }
    return podNames(SERVERS).map((pod) => `dns:${addressOf(pod)}`);
  }

  async roll(): Promise<string> {
    const before = await this.#lab.pods();
    const set = "config.log-level=debug";
    const fewest = await this.#fewestReady(() => this.#upgrade(set));
    const server = join("/proc", String(processOf(`${NAME}-0`)));
    assert.match(
      readFileSync(join(server, "status"), "utf8"),
      new RegExp(`^Uid:\\s${VALUES.userId}\\s`, "m"),
    );
    assert.match(readFileSync(join(server, "mountinfo"), "utf8"), / \/extra /);
    assert.deepEqual(common(before, await this.#lab.pods()), [], "every pod was replaced");
    assert.ok(fewest >= SERVERS - 1, `${fewest} servers were ready at one time`);
    return `never fewer than ${fewest} ready`;
  }

  async grow(): Promise<string> {
    const before = await this.#lab.pods();
    const more = `replicas=5,cluster.bootstrapExpect=${SERVERS}`;
    const fewest = await this.#fewestReady(() => this.#upgrade(more, 5));
    await this.#untilVoters(5);
    const left = common(before, await this.#lab.pods());
    assert.equal(left.length, SERVERS, "the first three were not changed");
    assert.ok(fewest >= SERVERS);
    return "the first 3 pods were not changed";
  }

  /** In the way of the chart's README. Before each removal, the chart must refuse the upgrade. */
  async shrink(): Promise<string> {
    // The longest pause is that of removing the leader.
    await this.#proglog("cluster", "transfer-leader", "--to", `${NAME}-4`, ...this.#access);
    for (const pod of podNames(5).slice(SERVERS).reverse()) {
      await this.#refuses(
        "replicas=3",
        new RegExp(`Not removed: .*${pod}.* Run proglog cluster remove`),
      );
      await this.#proglog("cluster", "remove", pod, ...this.#access);
    }
    await this.#untilVoters(SERVERS);
    for (const pod of podNames(5).slice(SERVERS)) {
      const exitCode = await until("a removed server ends", async () => {
        const removed = (await this.#lab.pods()).find(({ metadata }) => metadata.name === pod);
        const { state, lastState } = removed?.status.containerStatuses?.[0] ?? {};
        return (state?.terminated ?? lastState?.terminated)?.exitCode;
      });
      assert.equal(exitCode, 77);
    }
    await this.#upgrade("replicas=3");
    await this.#lab.kubectl(["delete", `pvc/data-${NAME}-3`, `pvc/data-${NAME}-4`]);
    await this.#untilVoters(SERVERS);
    return "replicas=3 was refused until both servers were removed";
  }

  /** The lowest pod is down, because no machine accepts it. Kubernetes would restart the others. */
  async upgradeWhileDown(): Promise<string> {
    const setting = "config.access-log=errors";
    const machines = ["--selector", "kubernetes.io/os"];
    await this.#lab.kubectl(["cordon", ...machines]);
    await this.#lab.kubectl(["delete", "pod", `${NAME}-0`]);
    const before = (await this.#lab.pods()).filter(isReady);
    const said = await this.#refuses(setting, /Not ready: proglog-0\. /);
    const [override = ""] = /skipClusterGuardsAtRevision=\d+/.exec(said) ?? [];
    await this.#lab.helm([...UPGRADE, `${setting},${override}`, "--dry-run=server"]);
    await this.#lab.kubectl(["uncordon", ...machines]);
    assert.equal(common(before, await this.#untilReady(SERVERS)).length, SERVERS - 1);
    return `refused, and a dry run with ${override} was accepted`;
  }

  /** The leader is killed and its pod deleted, while Kafka clients outside produce and consume. */
  async serveKafka(): Promise<string> {
    await this.#proglog("topic", "create", KAFKA_TOPIC, ...this.#access);
    const access: KafkaAccess = {
      brokers: podNames(SERVERS).map((_, at) => `${MACHINE_IP}:${KAFKA_BASE_PORT + at}`),
      caFile: join(this.#certificates, "ca.pem"),
      password: this.#password,
    };
    return useKafka(this.#lab, access, async () => {
      const { leader } = await this.#status();
      process.kill(processOf(leader), "SIGKILL");
      await this.#lab.kubectl(["delete", "pod", leader, "--force", "--grace-period=0"]);
      await this.#untilReady(SERVERS);
    });
  }

  /** Two machines at once: the disruption budget makes the second one wait. */
  async drain(): Promise<string> {
    const machines = [...new Set((await this.#lab.pods()).map(({ spec }) => spec.nodeName ?? ""))];
    const [first = "", second = first] = machines;
    const flags = ["--ignore-daemonsets", "--delete-emptydir-data", "--timeout=280s"];
    let refused = 0;
    const fewest = await this.#fewestReady(async () => {
      const drained = await Promise.all(
        [first, second].map((machine) => this.#lab.kubectl(["drain", machine, ...flags])),
      );
      const said = drained.map(({ stderr }) => stderr).join("");
      refused = said.match(/violate the pod's disruption budget/g)?.length ?? 0;
      await this.#untilReady(SERVERS);
    });
    await this.#lab.kubectl(["uncordon", first, second]);
    const left = await this.#lab.pods();
    assert.ok(left.every(({ spec }) => spec.nodeName !== first && spec.nodeName !== second));
    assert.ok(refused > 0, "the budget rejected no eviction");
    assert.ok(fewest >= SERVERS - 1, `${fewest} servers were ready at one time`);
    return `the budget rejected ${refused} evictions, never fewer than ${fewest} ready`;
  }

  /** The leader is stopped (SIGSTOP): the others elect another one, and its machine restarts it. */
  async hang(): Promise<string> {
    const { leader } = await this.#status();
    const restarts = async (): Promise<number> => {
      const pod = (await this.#lab.pods()).find(({ metadata }) => metadata.name === leader);
      return pod?.status.containerStatuses?.[0]?.restartCount ?? 0;
    };
    const before = await restarts();
    process.kill(processOf(leader), "SIGSTOP");
    await until(`${leader} is restarted`, async () => (await restarts()) > before);
    await this.#untilReady(SERVERS);
    return `${leader} led and was restarted, ${(await this.#status()).leader} leads`;
  }

  async loseDisk(): Promise<string> {
    const { members, leader } = await this.#status();
    const lost = members.find(({ name }) => name !== leader);
    assert.ok(lost !== undefined);
    await this.#lab.kubectl(["delete", "pvc", `data-${lost.name}`, "--wait=false"]);
    await this.#lab.kubectl(["delete", "pod", lost.name]);
    await until("an empty server has replaced it", async () => {
      const now = (await this.#status()).members.filter(({ name }) => name === lost.name);
      const [only] = now;
      return now.length === 1 && only?.role === "voter" && only.replica_id !== lost.replica_id;
    });
    await this.#untilReady(SERVERS);
    await this.#untilVoters(SERVERS);
    return `${lost.name} is a new replica, and a voter`;
  }

  async deleteAll(...flags: readonly string[]): Promise<string> {
    const before = await this.#lab.pods();
    const selector = "--selector=app.kubernetes.io/component=server";
    await this.#lab.kubectl(["delete", "pods", selector, "--wait=false", ...flags]);
    const after = await until("all pods are back", async () => {
      const pods = await this.#lab.pods();
      const isWhole = pods.length === SERVERS && pods.every(isReady);
      return isWhole && common(before, pods).length === 0 && pods;
    });
    const old = new Set(before.map(({ status }) => status.podIP));
    return `${after.filter(({ status }) => !old.has(status.podIP)).length} at new addresses`;
  }

  /** The volume claims, and with them the log, remain after the release is deleted. */
  async reinstall(): Promise<string> {
    const before = (await this.#status()).next;
    await this.#lab.helm(["uninstall", NAME, "--wait"]);
    await until("the pods are gone", async () => (await this.#lab.pods()).length === 0);
    await this.install();
    for (const server of await this.servers()) {
      await using client = connect(server, this.options);
      const { lowest, next } = await client.offsets();
      assert.deepEqual([lowest, next >= before], [0, true], `${server} ends at ${next}`);
    }
    await this.#lab.helm(["test", NAME, "--timeout", "3m"]);
    return `${before} records are still there`;
  }

  async #upgrade(set: string, servers = SERVERS): Promise<void> {
    await this.#lab.helm([...UPGRADE, set, ...WAIT]);
    await this.#untilReady(servers);
  }

  /** Returns the chart's message, after checking that the StatefulSet is unchanged. */
  async #refuses(set: string, message: RegExp): Promise<string> {
    const get = ["get", "statefulset", NAME, "--output=jsonpath={.metadata.generation}"];
    const before = (await this.#lab.kubectl(get)).stdout;
    const said = await this.#lab.helm([...UPGRADE, set]).catch(String);
    assert.match(said, message);
    assert.equal((await this.#lab.kubectl(get)).stdout, before);
    return said;
  }

  #proglog(...args: readonly string[]): Promise<string> {
    return this.#lab.command(process.execPath, [MAIN, ...args]).then(({ stdout }) => stdout);
  }

  /** For commands that talk to the servers. */
  get #access(): readonly string[] {
    const { caFile = "", certFile = "", keyFile = "" } = this.options.tls ?? {};
    const tls = ["--tls-ca-file", caFile, "--tls-cert-file", certFile, "--tls-key-file", keyFile];
    return ["--address", this.addresses, ...tls];
  }

  async #status(): Promise<ClusterStatus> {
    const text = await this.#proglog("cluster", "status", "--json", ...this.#access);
    return JSON.parse(text) as ClusterStatus;
  }

  #untilVoters(count: number): Promise<true> {
    return until(`${count} voters`, async () => {
      const { members, leader } = await this.#status();
      const areVoters = members.every(({ role }) => role === "voter");
      return members.length === count && areVoters && leader !== "";
    });
  }

  #untilReady(count: number): Promise<readonly Pod[]> {
    return until(`${count} pods are ready`, async () => {
      const pods = await this.#lab.pods();
      return pods.length === count && pods.every(isReady) && pods;
    });
  }

  /** Returns the smallest number of ready pods during the work. */
  async #fewestReady(work: () => Promise<unknown>): Promise<number> {
    let isDone = false;
    let fewest = Infinity;
    const watch = async (): Promise<void> => {
      while (!isDone) {
        fewest = Math.min(fewest, (await this.#lab.pods()).filter(isReady).length);
        await pause(200);
      }
    };
    const watching = watch();
    await work().finally(() => (isDone = true));
    await watching;
    return fewest;
  }
}

function podNames(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `${NAME}-${at}`);
}

function isReady({ metadata, status }: Pod): boolean {
  const ready = status.conditions?.some((each) => each.type === "Ready" && each.status === "True");
  return metadata.deletionTimestamp === undefined && ready === true;
}

/** Pods that are in both. */
function common(before: readonly Pod[], after: readonly Pod[]): string[] {
  const uids = new Set(before.map(({ metadata }) => metadata.uid));
  return after.map(({ metadata }) => metadata.uid).filter((uid) => uids.has(uid));
}

/** The process id of a pod's server in this namespace. */
function processOf(pod: string): number {
  const search =
    'grep --files-with-matches --null-data --line-regexp --no-messages "$0" /proc/[0-9]*/environ';
  const found = run("sh", "-c", `${search} || true`, `POD_NAME=${pod}`).match(/\d+/g) ?? [];
  assert.equal(found.length, 1, `${pod} has ${found.length} processes`);
  return Number(found[0]);
}

/**
 * Every machine can use every volume, like the disks of a cloud zone, so a pod keeps its data when
 * it moves.
 */
function volumes(folder: string): string {
  const claimable = Array.from({ length: VOLUMES }, (_, at) => {
    const path = join(folder, "volumes", String(at));
    mkdirSync(path, { recursive: true });
    return `---
apiVersion: v1
kind: PersistentVolume
metadata: { name: volume-${at} }
spec:
  accessModes: [ReadWriteOnce]
  capacity: { storage: 1Gi }
  local: { path: ${path} }
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{ key: kubernetes.io/os, operator: In, values: [linux] }]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: lab
`;
  });
  return `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: lab, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
${claimable.join("")}`;
}
