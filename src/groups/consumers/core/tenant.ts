/** What a group knows about a tenant. None of it is stored: it follows from the rows and the leases. */
import type { List, Member } from "./list.ts";
import { RowHeap } from "./table/row-heap.ts";
import type { Rows } from "./table/rows.ts";

export class Tenant {
  /** Its unfinished jobs. `delayed` includes the postponed ones that are not due. */
  readonly counts: Record<"all" | "delayed" | "retrying", number> = {
    all: 0,
    delayed: 0,
    retrying: 0,
  };
  leaseCount = 0;
  /** See `Group.rateUsedUntilMs`. */
  rateUsedUntilMs: number;
  /** The `elapsedMs` from which a new `Tenant` would have the same rate credit. */
  restedAtMs = 0;
  /** By partition. */
  readonly turns: (Turn | undefined)[] = [];

  constructor(rateUsedUntilMs: number) {
    this.rateUsedUntilMs = rateUsedUntilMs;
  }
}

/** A member of `Source.turns`: one tenant's jobs that need only a lane. The jobs without a tenant have an empty one. */
export class Turn implements Member<Turn> {
  readonly tenant: Tenant | undefined;
  readonly waiting: RowHeap;
  /** Due retries and postponements. They alternate with `waiting`. */
  due: RowHeap | undefined = undefined;
  isRetryNext = true;
  list: List<Turn> | undefined = undefined;
  previous: Turn | undefined = undefined;
  next: Turn | undefined = undefined;

  constructor(rows: Rows, tenant?: Tenant) {
    this.tenant = tenant;
    this.waiting = new RowHeap(rows);
  }

  /** The heap whose first job runs next, unless the tenant has none. */
  get heap(): RowHeap | undefined {
    const { due, waiting } = this;
    const heap = due?.size && (this.isRetryNext || waiting.size === 0) ? due : waiting;
    return heap.size > 0 ? heap : undefined;
  }
}
