/** The turns of tenants. Jobs without a tenant count as one tenant. */
import type { Group as StoredGroup } from "../../src/groups/consumers/core/index.ts";
import { jobOf, mayNeedCursor } from "./model.ts";
import type { Group, Job, Model } from "./model.ts";
import { contendersIn } from "./order-rules.ts";

/** Follows one group's leases for as long as they are granted one by one, and by one leader. */
export class TenantTurns {
  #leader: object | undefined;
  /** By partition and tenant: the jobs of other tenants that have been ready since its last start, without a turn. */
  readonly #passed = new Map<string, Job[]>();

  forget(): void {
    this.#passed.clear();
  }

  /** `model` is from before the lease. Returns undefined if no other tenant has competed. */
  take(
    leader: object,
    model: Model,
    group: Group,
    serial: number,
    hasPriorities: boolean,
  ): "fair" | "unfair" | undefined {
    if (leader !== this.#leader) this.forget();
    this.#leader = leader;
    const job = jobOf(model, serial);
    if (job === undefined) return undefined;
    // Without priorities, the jobs without a tenant have a turn in each partition.
    const takesTurns = (each: Job): boolean =>
      (hasPriorities || each.tenant !== undefined) && !mayNeedCursor(model, each, group);
    const waiting = contendersIn(model, group).filter(
      (other) => turnOf(other) !== turnOf(job) && takesTurns(other),
    );
    for (const [turn, jobs] of this.#passed) {
      this.#passed.set(
        turn,
        jobs.filter((each) => waiting.includes(each)),
      );
    }
    if (!hasPriorities && job.tenant === undefined) return undefined;
    const passed = this.#passed.get(turnOf(job));
    const rivals = waiting.filter(({ partition }) => partition === job.partition);
    this.#passed.set(turnOf(job), rivals);
    if (passed === undefined || rivals.length === 0) return undefined;
    return passed.length > 0 ? "unfair" : "fair";
  }
}

/** Whether a job has had its tenant's turn, but is not running: it waits for its id, or has lost its lease or result. */
export function hasJobAfterTurn({ sources }: StoredGroup): boolean {
  return sources.some(({ lanes }) =>
    [...lanes.values()].some(({ tenant, lease }) => tenant !== undefined && lease === undefined),
  );
}

function turnOf({ partition, tenant = "" }: Job): string {
  return `${partition} ${tenant}`;
}
