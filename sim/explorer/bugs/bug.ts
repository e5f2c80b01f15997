import type { Mistake } from "../../bugs/bug.ts";
import type { Filter } from "../plan.ts";

export interface OverlapBug extends Mistake {
  /** Where the explorer searches. No call number is recorded, because most changes of the engine shift them. */
  readonly search: Filter;
  /** The violation that the bug must cause. */
  readonly violation: RegExp;
}
