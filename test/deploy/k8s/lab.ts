/**
 * A Kubernetes on this machine. It runs in the namespaces that `k8s.prove.ts` makes, so that all
 * programs, links and mounts disappear when the first process there ends.
 */
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { run } from "../../system/support/mounts.ts";
import { helmProgram, kubectlProgram } from "../support/helm.ts";

/**
 * The lab itself is at 10.77.0.1, machine N at 10.77.0.(10 + N), and its pods are in 10.77.N.0/24.
 */
const LAB_IP = "10.77.0.1";
/** The machine whose node ports are used from outside. */
export const MACHINE_IP = "10.77.0.11";
/** The network namespace of a host that reaches the machines, but has no route to pods or Services. */
export const OUTSIDE = "outside";
const PROXY_PORT = 8001;
export const DNS_DOMAIN = "cluster.local";
export const MACHINES = 3;
export const PAUSE_IMAGE = "localhost/pause:lab";
/** The name of the control group of all machines. */
export const CGROUP = "proglog-lab";
export const NAMESPACE = "logs";

/** Longer than `helm --timeout`. */
const COMMAND_MS_MAX = 500_000;
const OUTPUT_BYTES_MAX = 64 << 20;

export interface Output {
  readonly stdout: string;
  readonly stderr: string;
}

const execute = promisify(execFile);

/** The parts of a pod that the steps look at. */
export interface Pod {
  readonly metadata: {
    readonly name: string;
    readonly uid: string;
    readonly deletionTimestamp?: string;
  };
  readonly spec: { readonly nodeName?: string };
  readonly status: {
    readonly podIP?: string;
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
    readonly containerStatuses?: readonly {
      readonly restartCount: number;
      readonly state?: Ending;
      readonly lastState?: Ending;
    }[];
  };
}

interface Ending {
  readonly terminated?: { readonly exitCode: number };
}

/** Repeats `look` until it returns a value. The error has the last failure as its cause. */
export async function until<T>(
  what: string,
  look: () => Promise<T | undefined | false>,
  timeoutMs = 240_000,
): Promise<T> {
  const deadline = Date.now() + timeoutMs;
  for (let cause: unknown; ;) {
    try {
      const found = await look();
      if (found !== undefined && found !== false) return found;
    } catch (error) {
      cause = error;
    }
    if (Date.now() > deadline) {
      throw new Error(`${what}: timed out after ${timeoutMs / 1_000} s`, { cause });
    }
    await pause(500);
  }
}

export class Lab {
  readonly folder: string;
  readonly #built: string;

  /** `built` is the folder that `build.sh` filled; settings and logs are written to `folder`. */
  constructor(built: string, folder: string) {
    this.folder = folder;
    this.#built = built;
    mkdirSync(this.#at("logs"));
  }

  #at(...names: readonly string[]): string {
    return join(this.folder, ...names);
  }

  /** Runs a program to its end. Rejects when it fails, with its standard error in the message. */
  async command(program: string, args: readonly string[], input = ""): Promise<Output> {
    const env = { PATH: this.#path, HOME: this.folder, KUBECONFIG: this.#at("admin.kubeconfig") };
    const options = { env, timeout: COMMAND_MS_MAX, maxBuffer: OUTPUT_BYTES_MAX };
    const running = execute(program, args, options);
    running.child.stdin?.on("error", () => undefined).end(input);
    return running;
  }

  kubectl(args: readonly string[], input?: string): Promise<Output> {
    return this.command(kubectlProgram(), ["--namespace", NAMESPACE, ...args], input);
  }

  async helm(args: readonly string[]): Promise<string> {
    return (await this.command(helmProgram(), [...args, "--namespace", NAMESPACE])).stdout;
  }

  /** The servers of the release. Polled often, which is cheaper over HTTP than with kubectl. */
  async pods(): Promise<readonly Pod[]> {
    const selector = "labelSelector=app.kubernetes.io%2Fcomponent%3Dserver";
    const path = `api/v1/namespaces/${NAMESPACE}/pods?${selector}`;
    const response = await fetch(`http://127.0.0.1:${PROXY_PORT}/${path}`);
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return ((await response.json()) as { readonly items: readonly Pod[] }).items;
  }

  /**
   * Starts etcd and the API server, and creates the namespace, which admits only restricted pods.
   */
  async serve(kinds: string): Promise<void> {
    run("ip", "link", "set", "lo", "up");
    const certificate = this.#at("api.crt");
    const key = this.#at("api.key");
    const names = `subjectAltName=IP:${LAB_IP},IP:127.0.0.1,IP:10.96.0.1,DNS:kubernetes.default.svc`;
    await this.command("openssl", [
      ...["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=lab"],
      ...["-addext", names, "-keyout", key, "-out", certificate],
    ]);
    const token = randomBytes(24).toString("hex");
    const line = `${token},admin,admin,"system:masters"\n`;
    writeFileSync(this.#at("tokens.csv"), line, { mode: 0o600 });
    this.#writeKubeconfig("admin.kubeconfig", "127.0.0.1", token);
    this.#writeKubeconfig("machine.kubeconfig", LAB_IP, token);
    this.#start("etcd", [
      `--data-dir=${this.#at("etcd")}`,
      "--listen-client-urls=http://127.0.0.1:2379",
      "--advertise-client-urls=http://127.0.0.1:2379",
      "--listen-peer-urls=http://127.0.0.1:2380",
      "--unsafe-no-fsync",
    ]);
    this.#start("kube-apiserver", [
      "--etcd-servers=http://127.0.0.1:2379",
      "--bind-address=0.0.0.0",
      `--advertise-address=${LAB_IP}`,
      `--cert-dir=${this.#at("api")}`,
      `--tls-cert-file=${certificate}`,
      `--tls-private-key-file=${key}`,
      `--client-ca-file=${certificate}`,
      `--token-auth-file=${this.#at("tokens.csv")}`,
      "--authorization-mode=RBAC",
      "--kubelet-preferred-address-types=InternalIP",
      "--service-cluster-ip-range=10.96.0.0/16",
      "--service-account-issuer=https://kubernetes.default.svc",
      `--service-account-key-file=${key}`,
      `--service-account-signing-key-file=${key}`,
    ]);
    await until("the API server is ready", () => this.kubectl(["get", "--raw", "/readyz"]));
    await this.kubectl(["create", "namespace", NAMESPACE]);
    const levels = ["enforce", "warn"].map(
      (mode) => `pod-security.kubernetes.io/${mode}=restricted`,
    );
    await this.kubectl(["label", "namespace", NAMESPACE, ...levels]);
    await this.kubectl(["apply", "--server-side", "--filename", kinds]);
    await this.kubectl(["wait", "--for=condition=Established", "crd", "--all"]);
  }

  /** Starts the rest of the control plane, and the machines. */
  async join(): Promise<void> {
    const images = ["proglog", "pause"].map((name) => join(this.#built, `${name}.tar`));
    this.#connect();
    this.#start(kubectlProgram(), ["proxy", `--port=${PROXY_PORT}`], "kubectl-proxy");
    const admin = this.#at("admin.kubeconfig");
    const access = ["kubeconfig", "authentication-kubeconfig", "authorization-kubeconfig"];
    const flags = [...access.map((flag) => `--${flag}=${admin}`), "--leader-elect=false"];
    this.#start("kube-scheduler", flags);
    this.#start("kube-controller-manager", [
      ...flags,
      `--root-ca-file=${this.#at("api.crt")}`,
      `--service-account-private-key-file=${this.#at("api.key")}`,
    ]);
    // As in kubeadm's configuration, which also caches negative answers.
    const names = `${DNS_DOMAIN} in-addr.arpa ip6.arpa {\n kubeconfig ${admin} lab\n ttl 30\n}`;
    const zone = `.:53 {\n bind ${LAB_IP}\n errors\n cache 30\n kubernetes ${names}\n}\n`;
    writeFileSync(this.#at("Corefile"), zone);
    this.#start("coredns", ["-conf", this.#at("Corefile")]);
    const machines = Array.from({ length: MACHINES }, (_, at) => at + 1);
    await Promise.all(machines.map((number) => this.#startMachine(number, images)));
    const nodes = machines.map((number) => `node/machine-${number}`);
    await until("the machines are ready", () =>
      this.kubectl(["wait", "--for=condition=Ready", "--timeout=30s", ...nodes]),
    );
  }

  /** One Ethernet for the lab and its machines, with a route to the pods of each. */
  #connect(): void {
    const ip = (words: string): string => run("ip", ...words.split(" "));
    run("mount", "-t", "tmpfs", "tmpfs", "/run");
    ip("link add lab type bridge");
    ip(`addr add ${LAB_IP}/24 dev lab`);
    ip("link set lab up");
    const addHost = (name: string, address: string): void => {
      ip(`netns add ${name}`);
      ip(`link add ${name} type veth peer name eth0 netns ${name}`);
      ip(`link set ${name} master lab up`);
      ip(`-n ${name} link set lo up`);
      ip(`-n ${name} addr add ${address}/24 dev eth0`);
      ip(`-n ${name} link set eth0 up`);
    };
    addHost(OUTSIDE, "10.77.0.100");
    for (let number = 1; number <= MACHINES; number++) {
      const name = `machine-${number}`;
      addHost(name, `10.77.0.${10 + number}`);
      ip(`-n ${name} route add default via ${LAB_IP}`);
      ip(`route add 10.77.${number}.0/24 via 10.77.0.${10 + number}`);
      for (let other = 1; other <= MACHINES; other++) {
        if (other === number) continue;
        ip(`-n ${name} route add 10.77.${other}.0/24 via 10.77.0.${10 + other}`);
      }
    }
    writeFileSync(this.#at("resolv.conf"), `nameserver ${LAB_IP}\noptions timeout:2 attempts:3\n`);
    run("mount", "--bind", this.#at("resolv.conf"), "/etc/resolv.conf");
  }

  async #startMachine(number: number, images: readonly string[]): Promise<void> {
    const name = `machine-${number}`;
    const folder = this.#at(name);
    const logs = this.#at("logs");
    mkdirSync(join(folder, "cni"), { recursive: true });
    writeFileSync(join(folder, "containerd.toml"), containerdConfig(folder));
    writeFileSync(join(folder, "cni", "lab.conflist"), cniConfig(folder, `10.77.${number}.0/24`));
    const podLogs = join(logs, `${name}-pods`);
    writeFileSync(join(folder, "kubelet.yaml"), kubeletConfig(folder, name, podLogs));
    for (const hierarchy of controlGroups()) mkdirSync(join(hierarchy, name), { recursive: true });
    const unshare = "unshare --mount --pid --uts --fork --kill-child --mount-proc".split(" ");
    const script = [join(import.meta.dirname, "machine.sh"), String(number), folder, logs];
    this.#start("nsenter", [`--net=/run/netns/${name}`, ...unshare, ...script], name);
    const socket = join(folder, "containerd.sock");
    const ctr = (...args: readonly string[]): Promise<Output> =>
      this.command("ctr", ["--address", socket, "--namespace", "k8s.io", ...args]);
    await until(`containerd of ${name} answers`, () => ctr("version"));
    for (const image of images) await ctr("images", "import", image);
  }

  get #path(): string {
    return `${join(this.#built, "bin")}:${process.env["PATH"] ?? ""}`;
  }

  #writeKubeconfig(file: string, address: string, token: string): void {
    const cluster = {
      server: `https://${address}:6443`,
      "certificate-authority": this.#at("api.crt"),
    };
    const config = {
      apiVersion: "v1",
      kind: "Config",
      "current-context": "lab",
      clusters: [{ name: "lab", cluster }],
      users: [{ name: "admin", user: { token } }],
      contexts: [{ name: "lab", context: { cluster: "lab", user: "admin" } }],
    };
    writeFileSync(this.#at(file), JSON.stringify(config), { mode: 0o600 });
  }

  /** Starts a program that runs as long as the lab; an earlier end is reported. */
  #start(program: string, args: readonly string[], name = program): void {
    const log = openSync(this.#at("logs", name), "a");
    const env = { ...process.env, PATH: this.#path, KUBECONFIG: this.#at("admin.kubeconfig") };
    const child = spawn(program, args, { stdio: ["ignore", log, log], env });
    const report = (what: string): void =>
      void process.stderr.write(`${name} ${what}: see ${this.#at("logs")}\n`);
    child.on("error", (error) => report(error.message));
    child.on("exit", (code, signal) => report(`ended with ${code ?? signal ?? "?"}`));
  }
}

/** The lab's control group in each hierarchy, of either version. */
export function controlGroups(): string[] {
  return readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .map((line) => line.split(" "))
    .filter(([, , type]) => type === "cgroup" || type === "cgroup2")
    .map(([, place = ""]) => join(place, CGROUP));
}

/** `restrict_oom_score_adj`: containers in which this runs may lack the right to lower a score. */
function containerdConfig(folder: string): string {
  const at = (name: string): string => JSON.stringify(join(folder, name));
  return `version = 2
root = ${at("containerd")}
state = ${at("containerd-state")}
[grpc]
address = ${at("containerd.sock")}
[plugins."io.containerd.internal.v1.opt"]
path = ${at("opt")}
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "${PAUSE_IMAGE}"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = ${at("cni")}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
SystemdCgroup = false
`;
}

/**
 * `ptp` gives every pod a link of its own, so that Services also work between two pods of one
 * machine.
 */
function cniConfig(folder: string, subnet: string): string {
  const ranges = [[{ subnet }]];
  const routes = [{ dst: "0.0.0.0/0" }];
  const ipam = { type: "host-local", dataDir: join(folder, "addresses"), ranges, routes };
  const plugins = [{ type: "ptp", mtu: 1500, ipam }];
  return JSON.stringify({ cniVersion: "1.0.0", name: "lab", plugins });
}

/**
 * Other programs use the same disk, hence no eviction. Some machines still have control groups of
 * version 1.
 */
function kubeletConfig(folder: string, name: string, podLogs: string): string {
  return `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
containerRuntimeEndpoint: unix://${join(folder, "containerd.sock")}
cgroupDriver: cgroupfs
cgroupRoot: /${CGROUP}/${name}
failCgroupV1: false
failSwapOn: false
enforceNodeAllocatable: [pods]
clusterDNS: [${LAB_IP}]
clusterDomain: ${DNS_DOMAIN}
podLogsDir: ${podLogs}
volumePluginDir: ${join(folder, "volume-plugins")}
evictionHard: { nodefs.available: 0%, imagefs.available: 0%, nodefs.inodesFree: 0% }
imageGCHighThresholdPercent: 100
`;
}
