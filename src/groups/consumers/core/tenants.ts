/**
 * What a group knows about each tenant. None of it is stored: it follows from the rows and the leases. `turns.ts` uses
 * it to choose the next job.
 */
import { List, type Member } from "./list.ts";
import { makeReady } from "./ready.ts";
import type { Group, Lane, Source } from "./state.ts";
import { RowHeap } from "./table/row-heap.ts";
import { isUnfinished, type Rows, TENANT } from "./table/rows.ts";

/** A tenant with unfinished jobs takes as much memory as this many rows, and counts against the same shares. */
export const TENANT_ROWS = 4;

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
  /** The open lanes that wait for the tenant's limits. */
  parked: List<Lane> | undefined = undefined;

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

/** Whether the group diverts the jobs that have a tenant. The order of a partition leaves no room for turns. */
export function hasTurns({ isQueue, order }: Group): boolean {
  return isQueue && order !== "partition";
}

/** Undefined if the row has no tenant, or if that has no unfinished job. */
export function tenantOf({ tenants, rows }: Group, row: number): Tenant | undefined {
  return tenants.size === 0 ? undefined : tenants.get(rows.get(row, TENANT));
}

/** Adds a row to its tenant's counts, or takes it out. */
export function countForTenant(group: Group, row: number, by: number): void {
  const { rows, tenants, deadByTenant } = group;
  const id = rows.get(row, TENANT);
  if (id === 0) return;
  const state = rows.stateOf(row);
  if (state === "dead") {
    const count = (deadByTenant.get(id) ?? 0) + by;
    if (count === 0) deadByTenant.delete(id);
    else deadByTenant.set(id, count);
  }
  if (!isUnfinished(state)) return;
  let tenant = tenants.get(id);
  if (tenant === undefined) {
    tenants.set(id, (tenant = new Tenant(group.tenantRatesFromMs)));
    charge(group, 1);
  }
  if (state === "delayed" || state === "retrying") tenant.counts[state] += by;
  if ((tenant.counts.all += by) === 0) group.idleTenants.add(id);
}

/** Forgets the tenants without jobs, once that gives them no extra rate credit. */
export function forgetIdleTenants(group: Group): void {
  const { tenants, idleTenants, isDeleted, context } = group;
  for (const id of idleTenants) {
    const { counts, leaseCount, restedAtMs } = tenants.get(id) as Tenant;
    if (counts.all === 0 && !isDeleted && (leaseCount > 0 || restedAtMs > context.elapsedMs)) {
      continue;
    }
    idleTenants.delete(id);
    if (counts.all === 0 && tenants.delete(id)) charge(group, -1);
  }
}

/** Queues a diverted job that is due for its tenant's turn. */
export function awaitTurn(source: Source, row: number, isRetry: boolean): void {
  const { group, partition } = source;
  const tenant = tenantOf(group, row) as Tenant;
  const turn = (tenant.turns[partition] ??= new Turn(group.rows, tenant));
  (isRetry ? (turn.due ??= new RowHeap(group.rows)) : turn.waiting).push(row);
  joinTurns(source, turn);
}

/** Lets the tenant's jobs compete again, because its limits may allow one. */
export function release(group: Group, tenant: Tenant): void {
  for (const [partition, turn] of tenant.turns.entries()) {
    if (turn?.heap !== undefined) joinTurns(group.partitions[partition] as Source, turn);
  }
  while (tenant.parked?.first !== undefined) makeReady(tenant.parked.first);
  group.wake();
}

function joinTurns(source: Source, turn: Turn): void {
  if (turn.list !== undefined) return;
  const { group } = source;
  if (source.turns === undefined) {
    source.turns = new List();
    source.turns.push(new Turn(group.rows));
    group.sourcesWithTurns.add(source);
  }
  source.turns.push(turn);
}

function charge({ context, topic, owner }: Group, tenants: number): void {
  context.table.byTopic.add(topic, tenants * TENANT_ROWS);
  context.table.byOwner.add(owner, tenants * TENANT_ROWS);
}
