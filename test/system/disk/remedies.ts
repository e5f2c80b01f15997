/** Three servers fill their file systems with five interleaved topics, and get one of the manual's remedies. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ProglogError } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { until } from "../../support/until.ts";
import { proglog } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { fill, run } from "../support/mounts.ts";

const MiB = 2 ** 20;
const PLACES = [0, 1, 2] as const;
const TOPICS = ["default", "a", "b", "c", "d"] as const;
const VALUE_BYTES = 100_000;
/** The room for records on each disk, and the size of a file that is not the server's. */
const ROOM_BYTES = 48 * MiB;
const OTHER_FILE_BYTES = 8 * MiB;
const ARCHIVE_BYTES = 256 * MiB;
/** Appends count as back after this many records. A single one can pass before a new leader knows all disks. */
const RECORDS_AFTER = 20;
const RECOVERY_MS_MAX = 60_000;
const RETRY_MS = 100;
/** Returns the server's error without a retry. */
const ONCE = { retry: { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 } };

export interface Remedy {
  readonly title: string;
  /** Default: 2 MiB. */
  readonly segmentBytes?: number;
  /** If set, the servers have an archive, and begin with this `local-bytes`. */
  readonly localBytes?: string;
  /** The topics that may lose their oldest records. */
  readonly shortens?: readonly string[];
  /** Runs before the disks are filled. */
  readonly prepare?: (scene: Scene) => Promise<void> | void;
  readonly apply: (scene: Scene) => unknown;
}

class Scene {
  readonly cluster: ClusterProcesses;
  readonly archive: string;
  readonly topics: Set<string> = new Set(TOPICS);
  readonly running: Set<number> = new Set(PLACES);
  readonly #client: Client;
  readonly #acknowledged: { topic: string; offset: number; label: string }[] = [];
  #attempts = 0;

  constructor(cluster: ClusterProcesses, client: Client, archive: string) {
    this.cluster = cluster;
    this.archive = archive;
    this.#client = client;
  }

  async command(...args: readonly string[]): Promise<string> {
    return proglog(this.cluster.addresses[await this.cluster.leader()] ?? "", ...args);
  }

  enlarge(at: number): void {
    run("mount", "-o", `remount,size=${512 * MiB}`, this.cluster.dataDir(at));
  }

  /** Restarts one server after another with these flags. */
  async restart(...flags: readonly string[]): Promise<void> {
    for (const at of PLACES) {
      await this.cluster.end(at, "SIGTERM");
      this.cluster.install(at, undefined, flags);
      await this.cluster.run(at);
    }
  }

  /** Appends a record to each topic. Resolves with the first error, if there is one. */
  async append(): Promise<ProglogError | undefined> {
    const errors = await Promise.all([...this.topics].map((topic) => this.#appendTo(topic)));
    return errors.find((error) => error !== undefined);
  }

  async #appendTo(topic: string): Promise<ProglogError | undefined> {
    const label = `${topic} ${this.#attempts++}`;
    try {
      const value = Buffer.from(label.padEnd(VALUE_BYTES));
      const { offset } = await this.#client.topic(topic).produce({ value });
      this.#acknowledged.push({ topic, offset, label });
      return undefined;
    } catch (error) {
      await sleep(RETRY_MS);
      return ProglogError.from(error);
    }
  }

  async appendMany(count: number, withinMs: number): Promise<void> {
    const wanted = this.#acknowledged.length + count;
    let error: ProglogError | undefined;
    const isDone = async (): Promise<boolean> => {
      error = (await this.append()) ?? error;
      return this.#acknowledged.length >= wanted;
    };
    await until(isDone, () => `appends fail: ${error?.message}`, withinMs);
  }

  async fillDisks(): Promise<void> {
    let rejections = 0;
    const isFull = async (): Promise<boolean> => {
      const error = await this.append();
      rejections = /disk .*full/.test(error?.message ?? "") ? rejections + 1 : 0;
      // The servers read their free space once a second, and may then accept a few more records.
      return rejections * RETRY_MS >= 3_000;
    };
    await until(isFull, "the disks do not fill up", 3 * RECOVERY_MS_MAX);
  }

  /** Every server has all acknowledged records, except the oldest ones of the shortened topics. */
  async check(shortened: readonly string[]): Promise<void> {
    for (const at of this.running) {
      await using only = this.cluster.only(at);
      await only.offsets({ consistency: "linearizable" });
      for (const topic of this.topics) {
        const labels = new Map<number, string>();
        for await (const { offset, value } of only.topic(topic).records()) {
          labels.set(offset, String(Buffer.from(value ?? [])).trimEnd());
        }
        const from = shortened.includes(topic) ? Math.min(...labels.keys()) : 0;
        for (const { offset, label } of this.#acknowledged.filter((each) => each.topic === topic)) {
          if (offset >= from) assert.equal(labels.get(offset), label, `server ${at}`);
        }
      }
    }
  }
}

const deleteTopic = (scene: Scene): Promise<string> => {
  scene.topics.delete("a");
  return scene.command("topic", "delete", "a");
};

export const DELETE_FROM_ONE_SEGMENT: Remedy = {
  title: "delete a topic while all records are in the newest segment",
  segmentBytes: 128 * MiB,
  apply: deleteTopic,
};

export const REMEDIES: readonly Remedy[] = [
  { title: "enlarge the disks", apply: (scene) => PLACES.forEach((at) => scene.enlarge(at)) },
  {
    title: "delete other files",
    apply: ({ cluster }) => PLACES.forEach((at) => rmSync(join(cluster.dataDir(at), "other"))),
  },
  {
    title: "stop the only full server",
    prepare: (scene) => [0, 1].forEach((at) => scene.enlarge(at)),
    apply: async ({ cluster, running }) => {
      assert.notEqual(await cluster.leader(), 2);
      running.delete(2);
      await cluster.end(2, "SIGTERM");
    },
  },
  { title: "delete a topic", apply: deleteTopic },
  DELETE_FROM_ONE_SEGMENT,
  ...[
    ["a", "topic set a --retention 1s"],
    ["a", "topic set a --retention-bytes 1MiB"],
    ["a", "topic truncate a"],
    ["a", "cluster delete-before 50 -t a"],
    ["default", "cluster set --retention 1s"],
    ["default", "cluster set --retention-bytes 1MiB"],
    ["default", "cluster delete-before 50"],
  ].map(([topic = "", title = ""]): Remedy => ({
    title,
    shortens: [topic],
    apply: (scene) => scene.command(...title.split(" ")),
  })),
  {
    title: "set retention-total-bytes",
    shortens: TOPICS,
    apply: (scene) => scene.restart("--retention-total-bytes", "32MiB"),
  },
  {
    title: "set local-bytes",
    localBytes: "0",
    apply: (scene) => scene.restart("--local-bytes", "24MiB"),
  },
  {
    title: "lower local-bytes",
    localBytes: "1GiB",
    apply: (scene) => scene.restart("--local-bytes", "24MiB"),
  },
  {
    title: "make the store work again",
    localBytes: "24MiB",
    prepare: ({ archive }) => void fill(archive, 0),
    apply: ({ archive }) => rmSync(join(archive, "ballast")),
  },
  {
    title: "set local-bytes again after cold segments were downloaded",
    localBytes: "24MiB",
    prepare: async (scene) => {
      await scene.appendMany((1.5 * ROOM_BYTES) / VALUE_BYTES, 3 * RECOVERY_MS_MAX);
      await scene.restart("--local-bytes", "0");
    },
    apply: (scene) => scene.restart("--local-bytes", "24MiB"),
  },
];

/** Resolves with the seconds from the start of the remedy until appends work again. Needs root. */
export async function tryRemedy(remedy: Remedy): Promise<number> {
  const { segmentBytes = 2 * MiB, localBytes, shortens = [] } = remedy;
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-remedy-")));
  const mounted: string[] = [];
  const mount = (name: string, bytes: number): string => {
    const point = join(folder, name);
    mkdirSync(point);
    run("mount", "-t", "tmpfs", "-o", `size=${bytes},mode=700`, "tmpfs", point);
    mounted.push(point);
    return point;
  };
  try {
    const reserveBytes = Math.max(64 * MiB, segmentBytes);
    for (const at of PLACES) mount(`server-${at}`, reserveBytes + ROOM_BYTES + OTHER_FILE_BYTES);
    const archive = mount("archive", ARCHIVE_BYTES);
    const flags = ["--segment-bytes", `${segmentBytes}`];
    if (localBytes !== undefined) {
      flags.push("--archive", join(archive, "log"), "--local-bytes", localBytes);
    }
    await using cluster = await ClusterProcesses.start({ folder, flags });
    await using client = connect(cluster.addresses.join(","), ONCE);
    for (const at of PLACES) {
      writeFileSync(join(cluster.dataDir(at), "other"), new Uint8Array(OTHER_FILE_BYTES));
    }
    const scene = new Scene(cluster, client, archive);
    for (const topic of TOPICS.slice(1)) await client.createTopic(topic);
    await remedy.prepare?.(scene);
    await scene.fillDisks();

    const begunAtMs = performance.now();
    await remedy.apply(scene);
    const leftMs = RECOVERY_MS_MAX - (performance.now() - begunAtMs);
    await cluster.server(0).explain(() => scene.appendMany(RECORDS_AFTER, leftMs));
    const seconds = (performance.now() - begunAtMs) / 1_000;
    await scene.check(shortens);
    return seconds;
  } finally {
    for (const point of mounted) run("umount", point);
    rmSync(folder, { recursive: true });
  }
}
