/** Decides which test files run in every landing, and divides the others into groups that take turns. */

/** The files that every landing runs on Node 24, in addition to `npm test`. */
export const ALWAYS: readonly string[] = [
  "sim/storms.deep.test.ts",
  "test/log/releases.deep.test.ts",
  "test/released-api/stored-clusters.deep.test.ts",
  "test/archive/fixtures.deep.test.ts",
  "test/released-api/manual.deep.test.ts",
  "test/released-api/programs.deep.test.ts",
  "test/system/upgrade/upgrade-features.system.ts",
  "test/system/cluster/chaos.system.ts",
  "test/system/kafka/kafka-clients-first.system.ts",
];

/**
 * A file belongs to the group with the longest prefix of its path. Keep the groups' CPU times about equal; `.ci/run
 * group-N` prints one.
 */
export const GROUPS = {
  "group-1": [
    "src/memory/",
    "src/storage/",
    "src/threads/",
    "test/archive/",
    "test/log/",
    "test/system/archive/",
    "test/system/disk/",
    "test/system/upgrade/",
  ],
  "group-2": [
    "src/clients/",
    "src/groups/",
    "src/protocols/",
    "test/access/",
    "test/client/",
    "test/interop/",
    "test/kafka/",
    "test/protocols/",
    "test/system/kafka/",
    "test/system/overload/",
    "test/system/upgrade/upgrade-tiered.",
  ],
  "group-3": [
    "sim/",
    "src/agent/",
    "src/cluster/",
    "test/chaos/",
    "test/cluster/",
    "test/conformance/",
    "test/replica/",
    "test/system/cluster/",
  ],
  "group-4": [
    "src/api/",
    "src/base/",
    "src/cli/",
    "src/console/",
    "src/schemas/",
    "src/server/",
    "test/ci/",
    "test/console/",
    "test/deploy/",
    "test/package/",
    "test/prove/",
    "test/released-api/",
    "test/repository/",
    "test/runner/",
    "test/schemas/",
    "test/system/console/",
    "test/system/interop/",
    "test/system/recipes/",
    "test/system/schemas/",
  ],
} as const satisfies Record<string, readonly string[]>;

export type Group = keyof typeof GROUPS;

export const GROUP_NAMES = Object.keys(GROUPS) as readonly Group[];

/** Returns the longest prefix of the path among those of all groups, with its group. */
export function findGroup(file: string): { group: Group; prefix: string } | undefined {
  return GROUP_NAMES.flatMap((group) => GROUPS[group].map((prefix) => ({ group, prefix })))
    .filter(({ prefix }) => file.startsWith(prefix))
    .sort((a, b) => b.prefix.length - a.prefix.length)[0];
}
