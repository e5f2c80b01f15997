/** The tiers of tests: which files each has, and how they share the machine. */
import { existsSync, readdirSync } from "node:fs";
import { availableParallelism } from "node:os";
import { dirname, join, sep } from "node:path";

export interface Tier {
  readonly files: RegExp;
  /** Those of them that run only if a part of their path is given. */
  readonly onlyIfNamed?: RegExp;
  readonly workers: number;
  /** One more process starts files while the CPU is idle, from this end of the queue. */
  readonly spare?: "front" | "back" | undefined;
  readonly filesPerProcess: number;
  /** The slowest files, which start first so that they do not delay the end. */
  readonly first: readonly string[];
  /** Files that need all processors. They run one at a time, after the others. */
  readonly alone?: RegExp;
  readonly silentMsMax: number;
  /** Whether tests run the files in `dist/`. */
  readonly needsBuild: boolean;
  /** Whether the default seed of the property tests changes with each commit. */
  readonly seedFollowsCommit: boolean;
  /** The command that runs the tier, before any paths and options. */
  readonly command: string;
}

/** The files that use real files or sockets, and need nothing of Linux. They run in the other tiers too. */
const PORTABLE = [
  "test/package/portable",
  "sim/disk/conformance",
  "src/storage/log/disk/(real-disk|windows-disk|file-pool)",
  "src/storage/log/directory/data-directory",
  "src/storage/archive/stores/(directory-store|tar|copied-head)",
  "src/clients/embedded/(open-log|reclaim|retention)",
  "test/log/(format-1|cold-directory)",
];

export const TIERS = {
  unit: {
    files: /(?<!\.deep)\.test\.ts$/,
    onlyIfNamed: /\.slow\./,
    // One more than there are processors, because many tests wait.
    workers: availableParallelism() + 1,
    spare: "front",
    filesPerProcess: Infinity,
    first: ["sim/sim", "/kafkajs.", "test/cluster/", "test/access/", "test/replica/"],
    silentMsMax: 300_000,
    needsBuild: false,
    seedFollowsCommit: false,
    command: "npm test --",
  },
  deep: {
    files: /\.(slow|deep)\.test\.ts$/,
    workers: availableParallelism() + 1,
    spare: "front",
    filesPerProcess: Infinity,
    first: [
      "sim/bugs/",
      "sim/command",
      "sim/storms",
      "test/log/",
      "/readme.",
      "test/package/package",
      "/release.",
    ],
    silentMsMax: 300_000,
    needsBuild: true,
    seedFollowsCommit: true,
    command: "npm run test:deep --",
  },
  portable: {
    files: new RegExp(`^(${PORTABLE.join("|")}).*\\.test\\.ts$`),
    workers: availableParallelism(),
    filesPerProcess: Infinity,
    first: ["test/package/"],
    silentMsMax: 300_000,
    // `npm pack` builds.
    needsBuild: false,
    seedFollowsCommit: false,
    command: "npm test -- --tier portable",
  },
  // Each test has its own ports, folders, networks and file systems.
  system: {
    files: /\.system\.ts$/,
    workers: availableParallelism() + 1,
    // The files at the front run for minutes, long after the idle period has ended.
    spare: "back",
    filesPerProcess: 1,
    first: [
      "/image.",
      "/procedures.",
      "/nodes.",
      "/package.system",
      "/kafka-tools.",
      "/runners.",
      "/console.system",
      "/upgrade",
      "/fresh-clone.",
      "/runtimes.",
      "/examples.",
      "/memory-kafka.",
      "/fsync.",
      "/kafka-groups.",
      "/partitions.",
      "/attacks.",
      "/inflate.",
      "/cluster.system",
      "/disk-full-cluster.",
    ],
    // The regular client of `memory` has one attempt, and loses its connection if the server gets too little CPU time.
    // `memory-tokens` must reach the connection limit before the login timeout closes its first connections.
    // V8 returns the memory of `many-queues` only while that process is quiet.
    // In the two upgrades, a new leader of 0.9.0 must read the delayed jobs before the clients' calls time out.
    alone: /\/(chaos|memory|memory-tokens|many-queues|upgrade-features|upgrade-tiered)\./,
    // Building the image can take ten minutes beside other tests.
    silentMsMax: 1_200_000,
    needsBuild: true,
    seedFollowsCommit: true,
    command: "npm run test:system --",
  },
} as const satisfies Record<string, Tier>;

/** Tests of whole systems first, because they take longer. */
const FOLDERS = ["test", "sim", "bench", "src"];

export function findFiles(
  root: string,
  { files, onlyIfNamed, first }: Tier,
  selectors: readonly string[],
): string[] {
  const rank = (name: string): number => {
    const at = first.findIndex((part) => name.includes(part));
    return at === -1 ? first.length : at;
  };
  return FOLDERS.filter((folder) => existsSync(join(root, folder)))
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: "utf8" }).map((name) =>
        join(folder, name).replaceAll(sep, "/"),
      ),
    )
    .filter((name) => files.test(name) && !name.includes("node_modules"))
    .filter((name) => selectors.length > 0 || onlyIfNamed?.test(name) !== true)
    .filter((name) => selectors.length === 0 || selectors.some((part) => name.includes(part)))
    .sort((a, b) => rank(a) - rank(b) || byDepth(a, b));
}

/**
 * Files in subfolders of `test/`, which take longest, before those directly in it; otherwise by
 * name.
 */
function byDepth(a: string, b: string): number {
  const rank = (name: string): number => {
    const folder = FOLDERS.indexOf(name.split("/")[0] ?? "");
    return folder === 0 && dirname(name) === "test" ? 0.5 : folder;
  };
  return rank(a) - rank(b) || (a < b ? -1 : 1);
}
