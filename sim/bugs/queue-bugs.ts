import type { Mistake } from "./bug.ts";

/** Mistakes in the retention of topics that keep unfinished records. */
export const QUEUE_BUGS: readonly Mistake[] = [
  {
    name: "retention-ignores-lanes",
    file: "src/groups/consumers/driver/progress.ts",
    find: "offset: source === undefined ? 0 : lowestOf(source) }",
    replace: "offset: source?.cursor ?? 0 }",
    why: "retention deletes a retrying or postponed record",
  },
  {
    name: "removal-trusts-estimate",
    file: "src/cluster/replica/unfinished/guarded-removals.ts",
    find: "removal.offset <= slowestOf(progressOf, partition).offset",
    replace: "true",
    why: "a group that is reset or created during a pass of retention loses records",
  },
  {
    name: "reset-overtakes-removal",
    file: "src/groups/admin/removal-fence.ts",
    find: "await this.#removal.ended;",
    replace: "void 0;",
    why: "a reset or a new group begins at an offset that a removal in flight deletes",
  },
];
