import type { Mistake } from "./bug.ts";

/** Mistakes that lock an older release out, or that write below the base level. */
export const UPGRADE_BUGS: readonly Mistake[] = [
  {
    name: "rise-trusts-announcements",
    file: "src/cluster/replica/levels/feature-levels.ts",
    find: "this.#reached < wanted ? await confirm() : undefined",
    replace: "undefined",
    why: "the leader trusts what a stopped server announced earlier, and locks out its older release",
  },
  {
    name: "rise-skips-learners",
    file: "src/cluster/replica/levels/confirmations.ts",
    find: "membersOf(configuration).filter(",
    replace: "configuration.voters.filter(",
    why: "a learner that is offline during a rise is locked out",
  },
  {
    name: "every-leader-rises",
    file: "src/cluster/replica/levels/feature-levels.ts",
    find: "return isFirstLeader ?",
    replace: "return true ?",
    why: "an upgraded cluster rises without a finalize, and cannot be rolled back",
  },
  {
    name: "old-level-is-kept",
    file: "src/cluster/replica/levels/feature-levels.ts",
    find: "if (this.current >= baseLevel) return undefined;",
    replace: "if (this.current > 0) return undefined;",
    why: "an upgraded leader writes entries that the log's level does not announce",
  },
];
