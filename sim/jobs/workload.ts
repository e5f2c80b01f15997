/** Chooses the steps for one topic. Few ids and keys make the calls collide. */
import { isDeepStrictEqual } from "node:util";
import type { CancellableState, Entry } from "../../src/base/index.ts";
import { restoreTo } from "../queues/restores.ts";
import type { Stage } from "../queues/stage.ts";
import { jobsIn } from "./bulk-rules.ts";
import { Clients, PRIORITIZED } from "./clients.ts";
import type { Disks } from "./disks.ts";
import { Endpoint } from "./endpoint.ts";
import { LogEvents } from "./log-events.ts";
import {
  GROUPS,
  HIGH,
  isInCopy,
  isInQueue,
  isLost,
  isNamed,
  isOpen,
  isUnfinished,
  jobOf,
  lettersOf,
  mayBeEvicted,
  readyIn,
  statesOf,
} from "./model.ts";
import type { Group, Job, Order } from "./model.ts";
import { canFollowHandover, otherThan } from "./owner-rules.ts";
import { isPending, type Reference, SLEEP_MS } from "./rules.ts";

const IDS = 6;
const KEYS = 3;
const TENANTS = ["a", "b", undefined] as const;
/** With more unfinished jobs, all new ones have ids, which limits their number. */
const BACKLOG_JOBS = 8;
const RECENT_JOBS = 15;
const UNANSWERED_MAX = 8;
const RESTORED_STEPS = 15;
/** After a failed `cancelJobs`, the model follows every subset of its jobs. */
const BULK_JOBS_MAX = 7;
/** A leader change can fail an attempt. */
const FULL_DISK_ATTEMPTS = 3;
const TURNS = 6;
/** A poll has begun to wait when a job arrives, and usually still waits. */
const ARRIVAL_MS = 30;
const POLL_WAIT_MS = 150;
/** It usually outlasts two steps. */
const CANCELLED_DELAY_MS = 1_500;
/** Such a job is ready as soon as it is appended. */
const AT_ONCE = { key: undefined, dedupeId: undefined, delayMs: undefined };
const LISTED = ["waiting", "active", "retrying", "dead", "finished"] as const;
const CANCELLABLE = ["waiting", "delayed", "retrying", "dead"] as const;
/** Long enough for the archive to get an entry, and short enough for it to keep it. */
const RESTORE_AGE_MS = 2_500;

export class Workload {
  readonly clients: Clients;
  /** The number of restored servers that are running. */
  restores = 0;
  readonly #stage: Stage;
  readonly #blocksRedrives: boolean;
  readonly #disks: Disks | undefined;
  #serial = 0;
  #lacksRoomForOutputs = false;

  /** A restored server has no `disks` that fill. */
  constructor(stage: Stage, clients: Clients, disks?: Disks, blocksRedrives = false) {
    this.#disks = disks;
    this.#blocksRedrives = blocksRedrives;
    this.#stage = stage;
    this.clients = clients;
  }

  /** One step that changes jobs, and often one that reads them. */
  async advance(): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const group = stage.pick(...GROUPS);
    await this.#finishErasures();
    const job = this.#anyJob();
    if (job !== undefined && stage.chance(0.06)) {
      // No poll races with these. If its response were lost, the model would miss a lease on a deleted record.
      await clients.step(
        this.#remove(job, group),
        this.#soon(() => this.#produce(job)),
      );
      await this.#finishErasures();
      await clients.step(this.#produce(job));
    } else if (job?.stage === "appended" && stage.chance(0.04)) {
      await this.#reset(job, group);
    } else if (job !== undefined && stage.chance(0.03)) {
      await (stage.chance(0.5) ? this.#joinAsQueue(job) : this.#deleteGroup(job));
    } else if (stage.chance(0.015)) {
      await this.#letExpire(group);
    } else if (stage.chance(0.01)) {
      await this.#cancelDelayed(group);
    } else if (stage.chance(0.07)) {
      await this.#cancelAll(job, group);
    } else if (job !== undefined && stage.chance(0.015)) {
      await clients.step(clients.change("cancel", group, this.#referenceTo(job), true));
    } else if (stage.chance(0.04)) {
      await this.#stopRunning(job, group);
    } else if (clients.hasOutcomes && stage.chance(0.03)) {
      await this.#shareAmongTenants();
    } else if (this.#blocksRedrives && stage.chance(0.04)) {
      await this.#redriveBehindStarted(job, "key");
    } else if (stage.chance(0.03)) {
      await (stage.chance(0.5) ? this.#takeTurns(group) : this.#redriveTwice(group));
    } else {
      const counts = stage.chance(0.1) ? [this.#soon(() => clients.counts(group))] : [];
      await clients.step(...this.#calls(2 + stage.below(3), job, group), ...counts);
    }
    if (clients.models.length === 1 && stage.chance(0.5)) return;
    const isUncertain = (each: Job): boolean =>
      clients.models.some((model) => !isDeepStrictEqual(jobOf(model, each.serial), each));
    const uncertain = clients.models.length > 1 ? clients.model.filter(isUncertain) : [];
    await this.#audit([job, this.#anyOf(clients.model), ...uncertain]);
    if (clients.hasOutcomes && stage.chance(0.3)) await clients.checkTotals();
  }

  /** Jobs arrive while a worker is waiting, so that their entry also gets their lease. */
  async feedWaitingWorker(): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const group = stage.pick(...GROUPS);
    for (const each of GROUPS) {
      for (let left = BACKLOG_JOBS; left > 0 && readyIn(clients.model, each).length > 0; left--) {
        await clients.step(clients.poll(each, BACKLOG_JOBS));
        await this.#finishLeases(each);
      }
    }
    const job = this.#anyJob();
    const produce = (): Promise<void> =>
      this.#produce(
        undefined,
        stage.chance(0.4) ? { jobId: undefined, dedupeId: undefined, delayMs: undefined } : {},
      );
    const arrive = async (): Promise<void> => {
      await stage.sleep(ARRIVAL_MS);
      await this.#soon(stage.chance(0.85) ? produce : () => this.#call(job, group));
    };
    const arrivals = Array.from({ length: stage.pick(1, 1, 2, 3) }, arrive);
    await clients.step(clients.poll(group, stage.pick(1, 1, 2), POLL_WAIT_MS), ...arrivals);
    if (clients.models.length > 1) await this.#audit(clients.model.slice(-RECENT_JOBS));
    await this.#finishLeases(group);
  }

  /** J9: on a full disk, which rejects new jobs, `cancelJobs` still succeeds. */
  async onFullDisk(): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const group = stage.pick(...GROUPS);
    this.#lacksRoomForOutputs = true;
    for (const state of CANCELLABLE) {
      await clients.step(...this.#calls(2, this.#anyJob(), group));
      if (state !== "dead" && jobsIn(clients.model, group, state).length > BULK_JOBS_MAX) continue;
      for (let hasSucceeded = false, attempts = 0; !hasSucceeded; attempts++) {
        if (attempts === FULL_DISK_ATTEMPTS) {
          stage.cluster.report("J9", clients.endpoint.lastError);
          return;
        }
        await this.#audit([]);
        const call = clients.cancelAll(group, state);
        await clients.step(call);
        hasSucceeded = await call;
      }
    }
    this.#lacksRoomForOutputs = false;
    await this.#audit(clients.model.slice(-RECENT_JOBS));
  }

  /** New ids may be rejected, but a failure always gets its row. */
  async onFullTable(): Promise<void> {
    const { clients } = this;
    const lease = this.#anyOf(clients.leases);
    await clients.step(
      ...Array.from({ length: TURNS }, () => this.#produce(undefined)),
      ...(lease === undefined ? [] : [clients.report(lease, "fail")]),
    );
    await this.#audit(clients.model.slice(-TURNS));
  }

  /** Dead jobs have lost their rows, so a redrive must read their letters. */
  async afterFullTable(): Promise<void> {
    const { clients } = this;
    const dead = clients.model.filter((job) => lettersOf(job, clients.owner).length > 0);
    if (dead.length > 0) await this.#maybeFillDisks();
    await clients.step(clients.redrive(clients.owner));
    await this.#audit(dead);
  }

  /** J5: without faults, the workers get every job that is due. */
  async drain(): Promise<void> {
    const { clients } = this;
    await this.#audit(clients.model);
    while (clients.model.some(isUnfinished) || clients.leases.length > 0) {
      for (const group of GROUPS) {
        const sleepers = clients.model.filter(
          (job) => isOpen(job, group) && (job.in[group].isAsleep || job.delayMs === SLEEP_MS),
        );
        const sleeper = this.#anyOf(sleepers);
        if (sleeper) {
          const method = isInCopy(sleeper, group) ? "retry" : "cancel";
          await clients.step(clients.change(method, group, this.#referenceTo(sleeper)));
        }
        await clients.step(clients.poll(group, 4));
        // Few jobs die from their copy during the storm.
        for (const lease of clients.leases) {
          const job = jobOf(clients.model, lease.serial);
          if (job && isInCopy(job, lease.group)) {
            await clients.step(clients.report(lease, "reject"));
          }
        }
        await this.#finishLeases(group);
      }
      await this.#stage.sleep(100);
    }
    await clients.step(...GROUPS.map((group) => clients.poll(group, 1)));
    await this.#audit(clients.model.slice(-RECENT_JOBS));
    if (clients.hasOutcomes) await clients.checkTotals();
  }

  /** Call this right after a step. It later restores that moment, and continues from the model of that moment. */
  async restoreLater(): Promise<void> {
    const stage = this.#stage;
    const { topic, models, model, checkedIndex: index, deletedBefore, queues } = this.clients;
    const leases = [...this.clients.leases];
    const unanswered = this.clients.unanswered.filter(({ order }) => jobOf(model, order.serial));
    await stage.sleep(RESTORE_AGE_MS);
    if (index >= (stage.objects.head?.packsEnd ?? 0)) return;
    const log = new LogEvents(topic, this.clients.setup);
    log.deletedBefore.splice(0, Infinity, ...deletedBefore);
    for (let at = 1; at <= index; at++) log.committed(stage.cluster.fullLog.entryAt(at) as Entry);
    log.take();
    this.restores += 1;
    await restoreTo(stage, index, {
      hasErasures: true,
      committed: (entry) => log.committed(entry),
      check: async (served) => {
        const clients = new Clients(
          stage,
          new Endpoint(stage, served),
          log,
          `${topic} restored to ${index}`,
        );
        // If a job was still delayed, the restore has lost the record that a later result names.
        const results = this.clients.results.map((each) => {
          const isKept =
            each.sent.offset === undefined || jobOf(model, each.serial ?? -1)?.stage === "appended";
          return isKept ? each : { ...each, serial: -1 };
        });
        Object.assign(clients, { models, leases, unanswered, results, queues });
        const lost = results.filter(({ serial = -1 }) => jobOf(model, serial) === undefined);
        const restored = new Workload(stage, clients);
        restored.#serial = this.#serial;

        await clients.step();
        await restored.#audit(model.slice(-RECENT_JOBS));
        if (clients.hasOutcomes) await clients.checkTotals();
        for (let step = 0; step < RESTORED_STEPS; step++) await restored.advance();
        await clients.step(...lost.map((each) => clients.lookUp(stage.pick(...GROUPS), each)));
        await clients.step(
          ...lost.slice(0, 3).map((each) => clients.change("cancel", "key", each)),
        );
      },
    });
    this.restores -= 1;
  }

  #calls(length: number, job: Job | undefined, group: Group): Promise<void>[] {
    return Array.from({ length }, () => this.#soon(() => this.#call(job, group)));
  }

  /** No count races with it, because that could see a part of its work. */
  async #cancelAll(job: Job | undefined, group: Group): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const sizeOf = (state: CancellableState): number =>
      state === "dead"
        ? Math.min(1, clients.model.flatMap((each) => lettersOf(each, group)).length)
        : jobsIn(clients.model, group, state).length;
    const states = CANCELLABLE.filter((each) => sizeOf(each) > 0 && sizeOf(each) <= BULK_JOBS_MAX);
    const state = this.#anyOf(states);
    if (state === undefined) return;
    const cancel = async (): Promise<void> => {
      await clients.cancelAll(group, state, stage.chance(0.35));
    };
    await clients.step(this.#soon(cancel), ...this.#calls(stage.below(3), job, group));
    await clients.step(...GROUPS.map((each) => clients.counts(each)));
  }

  /** Jobs that fail and are due again at once compete with waiting ones. */
  async #takeTurns(group: Group): Promise<void> {
    const { clients } = this;
    await this.#addJobs(TURNS / 2, HIGH);
    for (let turn = 0; turn < TURNS; turn++) {
      const serial = await this.#handleOne(group, "fail");
      const job = jobOf(clients.model, serial ?? -1);
      if (job !== undefined) {
        await clients.step(clients.change("retry", group, this.#referenceTo(job)));
      }
    }
  }

  /** A running job is cancelled or replaced twice. Its id and key stay taken until its worker reports. */
  async #stopRunning(other: Job | undefined, group: Group): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    await clients.step(clients.poll(group, 1));
    const lease = this.#anyOf(clients.leases.filter((each) => each.group === group));
    const job = jobOf(clients.model, lease?.serial ?? -1);
    if (lease === undefined || job === undefined) return;
    const renewals = (): Promise<void>[] =>
      job.gone === undefined && !isLost(job, group) ? [this.#soon(() => clients.renew(lease))] : [];
    const replace = (): Promise<void> => this.#produce(job, { replace: job.jobId !== undefined });
    await clients.step(
      stage.chance(0.75)
        ? clients.change("cancel", group, this.#referenceTo(job), stage.chance(0.2))
        : replace(),
      ...renewals(),
    );
    await clients.step(
      stage.chance(0.5)
        ? replace()
        : this.#produce(job, { key: job.key, partition: job.partition }),
    );
    await clients.step(clients.poll(group, 2), ...renewals());
    if (stage.chance(0.15)) {
      await clients.step(this.#remove(job, group));
      await this.#finishErasures();
    }
    await clients.step(
      clients.report(lease, stage.pick("done", "done", "fail", "reject")),
      ...this.#calls(stage.below(2), other, group),
    );
    await this.#audit([job]);
  }

  /** One tenant's backlog precedes the jobs of the others. */
  async #shareAmongTenants(): Promise<void> {
    const { clients } = this;
    await this.#finishLeases(clients.owner);
    if (clients.model.filter(isUnfinished).length >= 2 * BACKLOG_JOBS) return;
    for (const tenants of [
      ["a", "a", "a"],
      ["b", "b", undefined],
    ]) {
      await clients.step(
        ...tenants.map((tenant) =>
          this.#produce(undefined, {
            ...AT_ONCE,
            partition: HIGH,
            jobId: `own${this.#serial + 1}`,
            tenant,
          }),
        ),
      );
    }
    for (let turn = 0; turn < TURNS; turn++) await this.#handleOne(clients.owner, "done");
    await clients.step(clients.poll(otherThan(clients.owner), TURNS));
    await this.#finishLeases(otherThan(clients.owner));
  }

  /** Two jobs die and are redriven one after the other, between new jobs. Some of their ids are reused before that. */
  async #redriveTwice(group: Group): Promise<void> {
    const { clients } = this;
    for (let left = BACKLOG_JOBS; left > 0; left--) {
      if ((await this.#handleOne(group, "done")) === undefined) break;
    }
    await this.#addJobs(2, 0);
    const serials = [
      await this.#handleOne(group, "reject"),
      await this.#handleOne(group, "reject"),
    ];
    for (const serial of serials) {
      await clients.step(this.#stage.sleep(50));
      const job = jobOf(clients.model, serial ?? -1);
      if (job === undefined) continue;
      const reuses = this.#stage.chance(0.3) && job.jobId !== undefined;
      if (reuses) await this.#reuseId(job);
      await clients.step(clients.change("retry", group, this.#referenceTo(job)));
      await this.#addJobs(1, job.partition);
    }
    await clients.step(clients.poll(group, 1));
    await clients.step(clients.poll(group, 1));
    for (let turn = 0; turn < TURNS / 2; turn++) await this.#handleOne(group, "done");
  }

  /** Two jobs with one key die. The second is redriven and starts, and then the first is redriven beside other calls. */
  async #redriveBehindStarted(other: Job | undefined, group: Group): Promise<void> {
    const { clients } = this;
    for (let left = BACKLOG_JOBS; left > 0; left--) {
      if ((await this.#handleOne(group, "done")) === undefined) break;
    }
    const key = `own${this.#serial}`;
    const serials: (number | undefined)[] = [];
    for (const jobId of [`${key}a`, `${key}b`]) {
      await clients.step(this.#produce(undefined, { ...AT_ONCE, partition: 0, key, jobId }));
      serials.push(await this.#handleOne(group, "reject"));
      await clients.step(this.#stage.sleep(50));
    }
    const [first, second] = serials.map((serial) => jobOf(clients.model, serial ?? -1));
    if (first === undefined || second === undefined) return;
    await clients.step(clients.change("retry", group, this.#referenceTo(second)));
    await clients.step(clients.poll(group, 1));
    await clients.step(
      this.#stage.chance(0.7)
        ? clients.change("retry", group, this.#referenceTo(first), this.#stage.chance(0.2))
        : this.clients.redrive(group),
      ...this.#calls(2, other, group),
    );
  }

  async #reuseId(job: Job): Promise<void> {
    const { clients } = this;
    for (const group of GROUPS) {
      await clients.step(clients.change("cancel", group, this.#referenceTo(job)));
    }
    await clients.step(this.#produce(job, { ...AT_ONCE, partition: job.partition }));
  }

  async #addJobs(length: number, partition: number): Promise<void> {
    if (this.clients.model.filter(isUnfinished).length >= 2 * BACKLOG_JOBS) return;
    const jobId = (): string => `own${this.#serial + 1}`;
    await this.clients.step(
      ...Array.from({ length }, () =>
        this.#produce(undefined, { ...AT_ONCE, partition, jobId: jobId() }),
      ),
    );
  }

  /** Resolves with the serial of the job, if the group has one to lease. */
  async #handleOne(group: Group, outcome: "done" | "reject" | "fail"): Promise<number | undefined> {
    const { clients } = this;
    const { length } = clients.leases;
    await clients.step(clients.poll(group, 1));
    const lease = clients.leases[length];
    if (lease !== undefined) await clients.step(clients.report(lease, outcome));
    return lease?.serial;
  }

  async #call(job: Job | undefined, group: Group): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const draw = stage.below(100);
    if (job === undefined || draw < 26) return this.#produce(stage.chance(0.4) ? job : undefined);
    if (draw < 30) return this.#retryProduce();
    if (draw < 34) return this.#changePending(job, group);
    if (draw < 39) return clients.change("cancel", group, this.#referenceTo(job));
    if (draw < 42) return clients.lookUp(group, this.#referenceTo(job));
    if (draw < 44) return this.clients.redrive(group);
    if (draw < 51) {
      const failed = clients.model.filter(
        (each) =>
          each.in[group].isAsleep || ["retrying", "dead"].includes(statesOf(each, group)[0] ?? ""),
      );
      return clients.change(
        "retry",
        group,
        this.#referenceTo(this.#anyOf([job, ...failed]) ?? job),
      );
    }
    const lease = this.#anyOf(clients.leases);
    if (lease === undefined || draw < 70) return clients.poll(group, stage.pick(1, 1, 2));
    // A new leader cannot always tell a postponed job with earlier failures from a retrying one.
    const setback = stage.pick("reject", "reject", "fail", lease.attempt > 1 ? "fail" : "postpone");
    const wouldWait = this.#lacksRoomForOutputs && isInQueue(clients.setup, lease.group);
    return clients.report(lease, stage.chance(0.65) && !wouldWait ? "done" : setback);
  }

  #changePending(other: Job, group: Group): Promise<void> {
    const { clients } = this;
    const { jobId = "unused" } = this.#anyOf([other, ...clients.model.filter(isPending)]) ?? other;
    const method = this.#stage.pick("pending", "tryCancel", "reschedule");
    if (method === "pending") return clients.pending(jobId);
    return clients.change(method, group, { sent: { jobId } });
  }

  #produce(rival: Job | undefined, given: Partial<Order> = {}): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const serial = ++this.#serial;
    const key = stage.below(KEYS + 1);
    const isFull = clients.model.filter(isUnfinished).length >= BACKLOG_JOBS;
    const hasId = isFull || rival?.jobId !== undefined || stage.chance(0.7);
    const delayMs = hasId && stage.chance(0.2) ? SLEEP_MS : 1 + stage.below(stage.pick(100, 1_500));
    const order: Order = {
      serial,
      partition: clients.topic === PRIORITIZED ? stage.below(3) : key % 2,
      key: key === KEYS ? undefined : `k${key}`,
      jobId: hasId ? (rival?.jobId ?? `id${stage.below(IDS)}`) : undefined,
      dedupeId: !hasId && stage.chance(0.4) ? `d${serial >> 4}` : undefined,
      delayMs: stage.chance(0.3) ? delayMs : undefined,
      tenant: clients.hasOutcomes ? stage.pick(...TENANTS) : undefined,
      replace: (hasId && stage.chance(0.15)) || undefined,
      ...given,
    };
    // Until the cursor finds such a job, the leader knows neither its tenant nor its key.
    const isUnannounced = order.tenant !== undefined && order.jobId === undefined;
    return clients.produce(isUnannounced ? { ...order, key: undefined } : order);
  }

  async #retryProduce(): Promise<void> {
    const { clients } = this;
    const call = this.#anyOf(clients.unanswered);
    clients.unanswered = clients.unanswered.filter((each) => each !== call).slice(-UNANSWERED_MAX);
    if (call !== undefined) await clients.produce(call.order, call.sentAtMs);
  }

  #remove(job: Job, group: Group): Promise<void> {
    const stage = this.#stage;
    if (job.stage === "appended" && stage.chance(0.4)) return this.clients.deleteThrough(job);
    const isLetter = job.in[group].letter !== undefined && stage.chance(0.5);
    return isLetter ? this.clients.eraseLetters(job, [group]) : this.clients.erase(job);
  }

  /** An erasure ends with the letters that were written while it ran. */
  async #finishErasures(): Promise<void> {
    const { clients } = this;
    const isLeft = (job: Job): boolean =>
      job.gone === "erased" && GROUPS.some((group) => lettersOf(job, group).length > 0);
    for (let job; (job = clients.models.flat().find(isLeft));) {
      await clients.step(clients.eraseLetters(job, GROUPS));
    }
  }

  /** A reset needs a group without leases. */
  async #reset(job: Job, group: Group): Promise<void> {
    const { clients } = this;
    await this.#finishLeases(group);
    const offset = Math.max(0, job.offset + 1 - this.#stage.below(5));
    // The model does not know which rows were evicted. Those jobs would not hold their ids, and would keep their letters.
    const needsRow = (each: Job): boolean =>
      each.partition === job.partition &&
      each.offset >= offset &&
      (each.evicts || mayBeEvicted(each, group)) &&
      ((group === each.owner && isNamed(each) && mayBeEvicted(each, group)) ||
        ["rejected", "dead"].includes(each.in[group].state));
    if (clients.models.flat().some(needsRow)) return;
    await clients.step(
      clients.reset(group, job.partition, offset),
      this.#soon(() => this.#produce(job)),
    );
  }

  /** The former owner keeps its leases and its held jobs. */
  async #joinAsQueue(job: Job): Promise<void> {
    const { clients } = this;
    const group = otherThan(clients.owner);
    if (clients.hasOutcomes || !this.#canHandOver(group)) return;
    await this.#maybeFillDisks();
    await clients.step(
      clients.joinAsQueue(group),
      this.#soon(() => this.#produce(job)),
    );
    await this.#audit(clients.model.slice(-RECENT_JOBS));
  }

  /** Its letters are deleted first, because the model has no letters without a job. */
  async #deleteGroup(job: Job): Promise<void> {
    const { clients } = this;
    const group = this.#stage.chance(0.8) ? clients.owner : otherThan(clients.owner);
    await this.#finishLeases(group);
    if (!clients.isHiddenByDeletion(group)) {
      const isDying = (each: Job): boolean =>
        each.in[group].state === "rejected" && !isLost(each, group);
      if (clients.models.flat().some(isDying)) return;
      await clients.step(clients.deleteLetters(group));
      if (!this.#canHandOver(otherThan(group))) return;
    }
    await this.#maybeFillDisks();
    await clients.step(
      clients.deleteGroup(group, () => this.#produce(job)),
      this.#soon(() => this.#produce(job)),
    );
    await this.#audit(clients.model.slice(-RECENT_JOBS));
  }

  #canHandOver(to: Group): boolean {
    return this.clients.models.every((model) => model.length > 0 && canFollowHandover(model, to));
  }

  /** The job may be cancelled or removed before the late result arrives. */
  async #letExpire(group: Group): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    const lease = await clients.letExpire(group, stage.chance(0.3));
    const job = jobOf(clients.model, lease?.serial ?? -1);
    if (lease === undefined || job === undefined) return;
    await this.#audit([job]);
    if (stage.chance(0.3)) {
      await clients.step(clients.change("cancel", group, this.#referenceTo(job)));
    }
    const removals = stage.chance(0.3) ? [this.#remove(job, group)] : [];
    await clients.step(
      this.#soon(() => clients.finishLate(lease)),
      ...removals,
    );
    await this.#audit([job]);
  }

  /** A delayed job without an id gets its row when it is cancelled. */
  async #cancelDelayed(group: Group): Promise<void> {
    const { clients } = this;
    const order = { ...AT_ONCE, jobId: undefined, delayMs: CANCELLED_DELAY_MS };
    await clients.step(this.#produce(undefined, order));
    const job = jobOf(clients.model, this.#serial);
    if (job === undefined) return;
    await this.#maybeFillDisks();
    await clients.step(clients.change("cancel", group, this.#referenceTo(job)));
  }

  /** Rare steps would seldom meet a full disk by chance. */
  async #maybeFillDisks(): Promise<void> {
    if (this.#stage.chance(0.4)) await this.#disks?.fill();
  }

  async #finishLeases(group: Group): Promise<void> {
    const { clients } = this;
    for (const lease of clients.leases.filter((each) => each.group === group)) {
      await clients.step(clients.report(lease, "done"));
    }
  }

  #audit(jobs: readonly (Job | undefined)[]): Promise<void> {
    const { clients } = this;
    const stage = this.#stage;
    return clients.step(
      ...jobs.flatMap((job) =>
        job === undefined
          ? []
          : GROUPS.map((group) => clients.lookUp(group, this.#referenceTo(job))),
      ),
      clients.list(stage.pick(...GROUPS), stage.pick(...LISTED)),
      clients.counts(stage.pick(...GROUPS)),
    );
  }

  #referenceTo({ serial, jobId, stage, partition, offset }: Job): Reference {
    const results = this.clients.results.filter((each) => each.serial === serial);
    const positions = stage === "appended" ? [{ serial, sent: { partition, offset } }] : [];
    const known = this.#anyOf([...results, ...positions]);
    if (known !== undefined && (jobId === undefined || this.#stage.chance(0.6))) return known;
    return { sent: { jobId: jobId ?? "unused" } };
  }

  #anyJob(): Job | undefined {
    const { model } = this.clients;
    return this.#anyOf(
      this.#stage.chance(0.8) ? model.filter(isUnfinished) : model.slice(-RECENT_JOBS),
    );
  }

  #anyOf<T>(all: readonly T[]): T | undefined {
    return all[this.#stage.below(Math.max(1, all.length))];
  }

  /** Calls share an entry, or meet while one is in flight. */
  #soon(call: () => Promise<void>): Promise<void> {
    const stage = this.#stage;
    return stage.sleep(stage.below(stage.pick(1, 5, 30))).then(call);
  }
}
