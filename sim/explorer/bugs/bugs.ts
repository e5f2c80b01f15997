import type { OverlapBug } from "./bug.ts";
import { FORMER_BUGS } from "./former-bugs.ts";
import { REMOVED_GUARDS } from "./removed-guards.ts";

export const OVERLAP_BUGS: readonly OverlapBug[] = [...FORMER_BUGS, ...REMOVED_GUARDS];
