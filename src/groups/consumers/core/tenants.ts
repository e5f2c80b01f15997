/** Keeps a group's tenants in step with their rows. `turns.ts` uses them to choose the next job. */
import { List, unlink } from "./list.ts";
import { unpark } from "./ready.ts";
import type { Group, Source } from "./state.ts";
import { RowHeap } from "./table/row-heap.ts";
import { isUnfinished, TENANT } from "./table/rows.ts";
import { Tenant, Turn } from "./tenant.ts";

/** A tenant with unfinished jobs takes as much memory as this many rows, and counts against the same shares. */
export const TENANT_ROWS = 4;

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
    const { counts, leaseCount, restedAtMs, turns } = tenants.get(id) as Tenant;
    if (counts.all === 0 && !isDeleted && (leaseCount > 0 || restedAtMs > context.elapsedMs)) {
      continue;
    }
    idleTenants.delete(id);
    if (counts.all > 0) continue;
    for (const turn of turns) if (turn !== undefined) unlink(turn);
    tenants.delete(id);
    charge(group, -1);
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
  unpark(group, tenant);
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
