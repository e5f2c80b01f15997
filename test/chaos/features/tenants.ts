/**
 * Each round opens a queue with outcomes, and adds jobs for three tenants. One tenant's jobs are cancelled, and the
 * others return a result, some of them after a failure.
 *
 * - tenant-job: the handler gets a job with its tenant, unless that tenant's jobs were cancelled.
 * - job-result: a lookup reports a job's end, with the result that its handler has returned.
 * - job-outcomes: the stream of outcomes has the same end and result, exactly once. It only counts cancelled jobs.
 */
import { isDeepStrictEqual } from "node:util";
import type { Queue } from "../../../src/clients/node/index.ts";
import { perMinute } from "../minimums.ts";
import type { Part, Scene } from "./feature.ts";
import { endsOf, inNewQueues, watchExpiry, whileWorking, WORKER } from "./queue-rounds.ts";
import { persist } from "./rounds.ts";

const CANCELLED_TENANT = "leaving";
const TENANTS = ["large", "small", "large", CANCELLED_TENANT] as const;
const JOBS_PER_ROUND = 12;
const ENDED = "ended jobs of tenants";

interface End {
  readonly state: string | undefined;
  readonly result: unknown;
}

export interface TenantJobHistory {
  readonly tenant: string;
  /** What its handler returns. */
  readonly result: number;
  /** The tenant that the handler got in each attempt. */
  readonly handled: readonly (string | undefined)[];
  readonly found: End;
  readonly outcomes: readonly End[];
  readonly mayBeForgotten?: boolean;
}

export function tenants(scene: Scene): Part {
  return {
    needs: { [ENDED]: perMinute(2, { atLeast: 0 }) },
    run: () => inNewQueues(scene, { prefix: "imports", outcomes: true }, runJobs),
  };
}

async function runJobs(scene: Scene, queue: Queue<number>): Promise<void> {
  const mayBeForgotten = watchExpiry(scene);
  const jobs = Array.from({ length: JOBS_PER_ROUND }, (_, data) => {
    return { id: `job-${data}`, data, tenant: TENANTS[data % TENANTS.length] ?? "" };
  });
  const handled = jobs.map((): (string | undefined)[] => []);
  await persist(scene, () => queue.addAll(jobs));
  await persist(scene, () => queue.cancelAll({ state: "waiting", tenant: CANCELLED_TENANT }));
  const worker = queue.work(
    ({ data, tenant, attempt }) => {
      handled[data]?.push(tenant);
      if (data % 3 === 0 && attempt === 1) throw new Error("the first attempt fails");
      return resultOf(data);
    },
    { ...WORKER, perTenant: { concurrency: 2 } },
  );
  await whileWorking(worker, () => endsOf(scene, queue, jobs));
  const outcomes = await persist(scene, async () => {
    const all = [];
    for await (const outcome of queue.outcomes()) all.push(outcome);
    return all;
  });
  for (const { id, data, tenant } of jobs) {
    const history: TenantJobHistory = {
      ...{ tenant, result: resultOf(data), handled: handled[data] ?? [] },
      found: endOf(await persist(scene, () => queue.get(id))),
      outcomes: outcomes.filter((outcome) => outcome.id === id).map(endOf),
      mayBeForgotten: mayBeForgotten(),
    };
    for (const rule of brokenTenantRules(history)) {
      scene.journal.violate(rule, `${queue.name}, ${id}: ${JSON.stringify(history)}`);
    }
  }
  const counted = outcomes.reduce((sum, { count = 0 }) => sum + count, 0);
  if (counted !== jobs.filter(({ tenant }) => tenant === CANCELLED_TENANT).length) {
    scene.journal.violate("job-outcomes", `${queue.name} counts ${counted} cancelled jobs`);
  }
  scene.journal.count(ENDED, jobs.length);
}

function resultOf(data: number): number {
  return 100 + data;
}

function endOf(job: { readonly state: string; readonly result?: unknown } | undefined): End {
  return { state: job?.state, result: job?.result };
}

export function* brokenTenantRules(history: TenantJobHistory): Generator<string> {
  const { tenant, result, handled, found, outcomes, mayBeForgotten } = history;
  const isCancelled = tenant === CANCELLED_TENANT;
  const end = isCancelled ? endOf({ state: "cancelled" }) : { state: "finished", result };
  if (!isDeepStrictEqual([...new Set(handled)], isCancelled ? [] : [tenant])) yield "tenant-job";
  const isForgotten = mayBeForgotten === true && found.state === undefined;
  if (!isForgotten && !isDeepStrictEqual(found, end)) yield "job-result";
  if (!isDeepStrictEqual(outcomes, isCancelled ? [] : [end])) yield "job-outcomes";
}
