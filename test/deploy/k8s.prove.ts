/**
 * The Helm chart in a real Kubernetes, which runs in namespaces of this machine. See
 * deploy/kubernetes.md for what it needs and what it found.
 */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Figures, Proof } from "../prove/proof.ts";
import { total } from "../prove/proof.ts";
import { commandExists, isRoot } from "../support/require.ts";
import { Containers, IMAGE } from "../system/support/containers.ts";
import { run } from "../system/support/mounts.ts";
import { judgeObjects } from "./k8s/admission.ts";
import { controlGroups, type Lab, PAUSE_IMAGE, until } from "./k8s/lab.ts";
import { STEP_NAMES, useRelease } from "./k8s/steps.ts";

/** Keeps the programs, and the images and the logs of the last run of each part. */
const FOLDER = "/var/tmp/proglog-k8s";
const SOURCES = join(import.meta.dirname, "k8s");
/** What each part needs, besides Go and micromamba. */
const PROGRAMS: readonly (readonly string[])[] = [
  ["openssl", "ip"],
  [
    ...["openssl", "ip", "nft", "conntrack", "buildah", "podman", "runc", "mmdebstrap"],
    ...["containerd", "kcat", "/usr/lib/cni/ptp", "/usr/lib/cni/host-local"],
  ],
];
/** Kernel settings that a kubelet changes for the whole machine. */
const SETTINGS = [
  ...["vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops"],
  ...["kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"],
].map((name) => join("/proc/sys", name));

/** Run by the first process in the lab. */
export const PARTS: readonly ((lab: Lab, steps: readonly string[]) => Promise<Figures>)[] = [
  judgeObjects,
  useRelease,
];
/** The part that has machines, and uses a release on them. */
export const USE: number = PARTS.indexOf(useRelease);

export const proof: Proof = {
  name: "k8s",
  title:
    "the Helm chart in a real Kubernetes: judged by its API server, and used on three machines",
  parts: PARTS.length,
  minutesMax: 60,
  run: (part) => runPart(part, { steps: STEP_NAMES, keepsImages: false }),
  summary(parts) {
    const of = (name: string): string => total(parts, name).toLocaleString("en");
    const judged = `${of("objects")} objects accepted, ${of("rejected")} mistakes rejected, ${of("changes")} changes judged`;
    const used = `${of("steps")} steps in use, ${of("operations")} operations, ${of("records")} records, 0 lost, 0 divergent`;
    return [judged, used].filter((each) => !each.startsWith("0 ")).join("; ");
  },
};

export interface Choice {
  /** The steps of the part that uses a release. */
  readonly steps: readonly string[];
  /** Uses the images of the last run, which is enough after a change of the chart. */
  readonly keepsImages: boolean;
}

export async function runPart(part: number, { steps, keepsImages }: Choice): Promise<Figures> {
  const missing = missingFor(part);
  if (missing.length > 0) throw new Error(`this machine has no ${missing.join(", ")}`);
  mkdirSync(FOLDER, { recursive: true });
  await start(join(SOURCES, "build.sh"), [FOLDER]);
  const folder = join(FOLDER, `part-${part}`);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  const hasMachines = part === USE;
  if (hasMachines && !keepsImages) await buildImages();
  const settings = hasMachines ? SETTINGS.filter(existsSync) : [];
  const before = settings.map((file) => [file, readFileSync(file)] as const);
  try {
    // All programs of the lab end with the first process of its namespaces, and that one ends
    // with this one.
    await start("setpriv", [
      ...["--pdeathsig", "KILL", "unshare", "--mount", "--net", "--pid", "--uts", "--fork"],
      ...["--kill-child", "--mount-proc", process.execPath, "--import", "tsx"],
      ...[join(SOURCES, "inside.ts"), FOLDER, folder, String(part), ...steps],
    ]);
    return JSON.parse(readFileSync(join(folder, "figures.json"), "utf8")) as Figures;
  } finally {
    for (const [file, value] of before) writeFileSync(file, value);
    if (hasMachines) await removeControlGroups();
    // Deletes keys, volumes and containers.
    for (const name of readdirSync(folder)) {
      if (name !== "logs") rmSync(join(folder, name), { recursive: true, force: true });
    }
  }
}

function missingFor(part: number): string[] {
  return [
    ...(isRoot() && process.platform === "linux" ? [] : ["root on Linux"]),
    ...(PROGRAMS[part] ?? []).filter((name) => !commandExists(name)),
  ];
}

/**
 * The image of the shipped Dockerfile, and the pause image, which only holds the namespaces of a
 * pod.
 */
async function buildImages(): Promise<void> {
  const containers = new Containers();
  const must = (...args: readonly string[]): string => containers.must("buildah", ...args).trim();
  try {
    await containers.build();
    const idle = "process.on('SIGTERM', () => process.exit()); setInterval(() => 0, 1e9)";
    const container = must("from", "--pull-never", IMAGE);
    must("config", "--entrypoint", JSON.stringify(["/nodejs/bin/node", "-e", idle]), container);
    must("commit", "--rm", container, PAUSE_IMAGE);
    for (const [name, image] of Object.entries({ proglog: IMAGE, pause: PAUSE_IMAGE })) {
      const file = join(FOLDER, `${name}.tar`);
      // podman does not overwrite an archive.
      rmSync(file, { force: true });
      containers.must("podman", "save", "--output", file, image);
    }
  } finally {
    containers.close();
  }
}

/** Runs a program with this process's output. Rejects if it fails. */
function start(program: string, args: readonly string[]): Promise<void> {
  const child = spawn(program, args, { stdio: ["ignore", "inherit", "inherit"] });
  // Ends the program after an interrupt too, so that the cleanup runs.
  const end = (): void => void child.kill("SIGKILL");
  process.once("SIGINT", end).once("SIGTERM", end);
  return new Promise((resolve, reject) => {
    child.on("error", reject);
    child.on("exit", (code, signal) => {
      process.off("SIGINT", end).off("SIGTERM", end);
      if (code === 0) {
        resolve();
      } else {
        reject(new Error(`${program} ended with ${code ?? signal ?? "?"}; logs are in ${FOLDER}`));
      }
    });
  });
}

/** Control groups can be removed only after their last process has ended. */
function removeControlGroups(): Promise<true> {
  return until("the control groups are empty", () => {
    for (const group of controlGroups().filter(existsSync)) {
      run("find", group, "-depth", "-type", "d", "-delete");
    }
    return Promise.resolve(true);
  });
}
