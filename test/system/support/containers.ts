/**
 * Containers without an image registry and without a daemon. buildah builds the shipped Dockerfile
 * on replacements of its base images (scripts/image-standins.sh), and podman runs the result. All
 * data, including the images, is in one folder that is deleted at the end of the test.
 */
import { spawn, spawnSync } from "node:child_process";
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cleanEnvironment } from "../../support/program.ts";
import { commandExists, isRoot, skipUnless } from "../../support/require.ts";
import { root } from "../../support/root.ts";
import { installNode } from "../interop/nodes/install.ts";

const PROGRAMS = ["buildah", "podman", "runc", "mmdebstrap", "npm"];
const missing = PROGRAMS.filter((name) => !commandExists(name));

export const needsContainers: { skip?: string } = skipUnless(
  process.platform === "linux" && process.arch === "x64" && isRoot() && missing.length === 0,
  `root on Linux on x64, and the programs ${PROGRAMS.join(", ")} (here: no ${missing.join(", ") || "root"})`,
);

export const IMAGE = "localhost/proglog:test";
/** The user id in the image. */
export const USER = 65_532;
const COMMAND_MS_MAX = 540_000;

export interface Ended {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** The settings of Kubernetes' restricted standard. */
const RESTRICTED: readonly string[] = [
  ...["--read-only", "--tmpfs", "/tmp", "--cap-drop", "ALL"],
  ...["--security-opt", "no-new-privileges"],
];

export interface RunOptions {
  readonly name?: string;
  readonly network?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** `<volume or folder>:<path>[:ro]`. */
  readonly volumes?: readonly string[];
  readonly more?: readonly string[];
}

/** A folder in which images are built and containers run. */
export class Containers {
  readonly folder: string;
  readonly #env: NodeJS.ProcessEnv;

  constructor() {
    this.folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-containers-")));
    const at = (name: string): string => join(this.folder, name);
    mkdirSync(at("networks"));
    writeFileSync(
      at("storage.conf"),
      `[storage]\ndriver = "overlay"\ngraphroot = "${at("images")}"\nrunroot = "${at("run")}"\n`,
    );
    // Limits that work on machines where they cannot be raised. runc, because crun rejects hybrid
    // cgroups.
    writeFileSync(
      at("containers.conf"),
      '[containers]\ndefault_ulimits = ["nofile=4096:4096", "nproc=16384:16384"]\n' +
        `[engine]\nruntime = "runc"\nevents_logger = "file"\n[network]\nnetwork_config_dir = "${at("networks")}"\n`,
    );
    writeFileSync(at("policy.json"), '{"default":[{"type":"insecureAcceptAnything"}]}');
    this.#env = cleanEnvironment({
      CONTAINERS_STORAGE_CONF: at("storage.conf"),
      CONTAINERS_CONF: at("containers.conf"),
      STORAGE_DRIVER: "overlay",
    });
  }

  /** Builds the image of deploy/Dockerfile. Throws with the complete output if that fails. */
  async build(): Promise<void> {
    const node = join(await installNode("26"), "node");
    // Not `npm root --global`, which is relative to Node: CI installs Node without npm.
    const npmCli = realpathSync(this.must("sh", "-c", "command -v npm").trim());
    const standins = join(root, "scripts", "image-standins.sh");
    this.must(standins, node, join(npmCli, "..", ".."));
    this.must(
      ...["buildah", "bud", "--pull-never", "--isolation", "chroot", "--network", "host"],
      ...["--signature-policy", join(this.folder, "policy.json"), "--format", "docker"],
      ...["--file", join(root, "deploy", "Dockerfile"), "--tag", IMAGE, root],
    );
  }

  /** Runs a program with the images and containers of this folder. */
  command(program: string, ...args: readonly string[]): Ended {
    const { status, stdout, stderr, error } = spawnSync(program, args, {
      ...{ cwd: root, env: this.#env, encoding: "utf8", timeout: COMMAND_MS_MAX },
    });
    return { code: status, stdout, stderr: error === undefined ? stderr : error.message };
  }

  /** The same, but throws if the program fails. Returns its output. */
  must(program: string, ...args: readonly string[]): string {
    const { code, stdout, stderr } = this.command(program, ...args);
    if (code === 0) return stdout;
    throw new Error(`${program} ${args.join(" ")}: exit ${code ?? "?"}\n${stdout}${stderr}`);
  }

  /** Starts a program with the images and containers of this folder. The caller ends it. */
  begin(program: string, ...args: readonly string[]): ChildProcessWithoutNullStreams {
    return spawn(program, args, { cwd: root, env: this.#env, timeout: COMMAND_MS_MAX });
  }

  /** Runs a container until it ends. */
  run(options: RunOptions, ...args: readonly string[]): Ended {
    return this.command("podman", "run", "--rm", ...flagsOf(options), IMAGE, ...args);
  }

  /** Starts a container in the background. */
  start(options: RunOptions, ...args: readonly string[]): void {
    this.must("podman", "run", "--detach", ...flagsOf(options), IMAGE, ...args);
  }

  logs(name: string): string {
    const { stdout, stderr } = this.command("podman", "logs", name);
    return stdout + stderr;
  }

  inspect(name: string, format: string): string {
    return this.must("podman", "inspect", name, "--format", format).trim();
  }

  /** Removes all containers and the folder. */
  close(): void {
    this.command("podman", "rm", "--all", "--force", "--time", "0", "--volumes");
    this.command("podman", "network", "prune", "--force");
    this.command("podman", "system", "reset", "--force");
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 3 });
  }
}

function flagsOf({ name, network, env = {}, volumes = [], more = [] }: RunOptions): string[] {
  return [
    ...RESTRICTED,
    ...(name === undefined ? [] : ["--name", name, "--hostname", name]),
    ...(network === undefined ? [] : ["--network", network]),
    ...Object.entries(env).flatMap(([key, value]) => ["--env", `${key}=${value}`]),
    ...volumes.flatMap((volume) => ["--volume", volume]),
    ...more,
  ];
}
