/**
 * The shipped compose.yaml, run by Docker Compose on podman's API. Podman needs systemd to repeat a
 * health check, so the tests run the check themselves.
 */
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { TestContext } from "node:test";
import { commandExists, skipUnless } from "../../support/require.ts";
import { root } from "../../support/root.ts";
import { until } from "../../support/until.ts";
import { IMAGE } from "./containers.ts";
import type { Containers } from "./containers.ts";
import { freePort } from "./ports.ts";

export const needsCompose: { skip?: string } = skipUnless(
  commandExists("docker-compose") && commandExists("kcat"),
  "the programs docker-compose (2 or later) and kcat",
);

export const SERVICES: readonly string[] = ["log-0", "log-1", "log-2"];
const PUBLISHED = /127\.0\.0\.1:\d+/g;

/** A copy of compose.yaml in a folder of its own, with free ports in place of the published ones. */
export class ComposeProject {
  readonly folder: string;
  readonly #containers: Containers;
  readonly #published = new Map<string, string>();

  private constructor(containers: Containers, name: string) {
    this.#containers = containers;
    this.folder = join(containers.folder, name);
  }

  /** `variables` go into `.env`. The containers are removed at the end of the test. */
  static async create(
    t: TestContext,
    containers: Containers,
    name: string,
    variables: Readonly<Record<string, string>> = {},
  ): Promise<ComposeProject> {
    const project = new ComposeProject(containers, name);
    await project.#write({ PROGLOG_GOSSIP_KEY: randomBytes(32).toString("base64"), ...variables });
    containers.must("podman", "tag", IMAGE, "docker.io/library/proglog:local");
    const api = containers.begin("podman", "system", "service", "--time", "0", project.#api);
    t.after(() => {
      try {
        project.#compose("down", "--volumes", "--timeout", "0");
      } finally {
        api.kill();
      }
    });
    await until(() => existsSync(new URL(project.#api).pathname), "podman has opened no socket");
    return project;
  }

  get network(): string {
    return `${basename(this.folder)}_log`;
  }

  /** The address that stands for this one of compose.yaml. */
  published(address: string): string {
    return this.#published.get(address) ?? `${address} is not published`;
  }

  /** Starts these services, or all. */
  up(...services: readonly string[]): void {
    this.#compose("up", "--detach", "--no-build", "--pull", "never", ...services);
  }

  containerOf(service: string): string {
    return `${basename(this.folder)}-${service}-1`;
  }

  isHealthy(service: string): boolean {
    const container = this.containerOf(service);
    return this.#containers.command("podman", "healthcheck", "run", container).code === 0;
  }

  async untilHealthy(): Promise<void> {
    for (const service of SERVICES) {
      const logs = (): string => this.#containers.logs(this.containerOf(service));
      await until(() => this.isHealthy(service), logs);
    }
  }

  get #api(): string {
    return `unix://${this.folder}/api.sock`;
  }

  async #write(variables: Readonly<Record<string, string>>): Promise<void> {
    const shipped = readFileSync(join(root, "compose.yaml"), "utf8");
    for (const address of new Set(shipped.match(PUBLISHED))) {
      this.#published.set(address, `127.0.0.1:${await freePort()}`);
    }
    const copy = shipped.replaceAll(PUBLISHED, (address) => this.published(address));
    mkdirSync(this.folder);
    writeFileSync(join(this.folder, "compose.yaml"), copy);
    const lines = Object.entries(variables).map(([key, value]) => `${key}=${value}\n`);
    writeFileSync(join(this.folder, ".env"), lines.join(""));
  }

  #compose(...args: readonly string[]): void {
    const env = ["--chdir", this.folder, `DOCKER_HOST=${this.#api}`];
    this.#containers.must("env", ...env, "docker-compose", ...args);
  }
}
