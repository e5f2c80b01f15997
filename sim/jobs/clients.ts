/** The calls about one topic's jobs. They run in *steps*: the calls of a step race, and the model must explain them. */
import { deadTopicOf, delayedTopicOf, encodeBatch } from "../../src/base/index.ts";
import type { JobReport, ListedJob, WorkRequest, WorkResult } from "../../src/base/index.ts";
import { requestOf } from "../queues/clients.ts";
import type { Stage } from "../queues/stage.ts";
import type { Endpoint } from "./endpoint.ts";
import { type Event, linearize } from "./linearize.ts";
import type { LogEvents } from "./log-events.ts";
import { isLost, isUnfinished, jobOf, orderIn, statesOf } from "./model.ts";
import type { Group, Job, Model, Order, Progress } from "./model.ts";
import * as rare from "./rare-states.ts";
import * as rules from "./rules.ts";
import { type Reference, SLEEP_MS } from "./rules.ts";

export const PLAIN = "plain";
export const PRIORITIZED = "prioritized";
export const CALLER = {
  subject: "",
  mayReadLetters: (): boolean => true,
  rejection: (): undefined => undefined,
};
/** Leases do not expire here. The subject `consumers` covers that. */
const LEASE_MS = 3_600_000;

type Outcome = "done" | "reject" | "fail" | "postpone";

const OUTCOMES: Record<Outcome, [Pick<WorkResult, "outcome" | "delayMs">, Progress]> = {
  done: [{ outcome: "done" }, { state: "finished" }],
  reject: [{ outcome: "reject" }, { state: "rejected" }],
  fail: [
    { outcome: "fail", delayMs: SLEEP_MS },
    { state: "retrying", isAsleep: true },
  ],
  postpone: [
    { outcome: "release", delayMs: SLEEP_MS },
    { state: "waiting", isAsleep: true },
  ],
};

export interface Lease extends Pick<WorkResult, "lease" | "offset"> {
  readonly group: Group;
  readonly serial: number;
  readonly attempt: number;
}

export interface Unanswered {
  readonly order: Order;
  readonly sentAtMs: number;
}

export function workRequest(group: Group, topic: string): WorkRequest {
  return {
    ...requestOf(group, topic),
    settings: { leaseMs: LEASE_MS, order: group, attempts: 1_000 },
  };
}

export class Clients {
  /** All that explain the steps so far. */
  models: readonly Model[] = [[]];
  /** The last entry that the models reflect. */
  checkedIndex = 0;
  leases: Lease[] = [];
  /** The `produce()` calls that the client would retry. */
  unanswered: Unanswered[] = [];
  /** What `produce()` has returned. */
  results: Reference[] = [];
  readonly topic: string;
  readonly #log: LogEvents;
  readonly endpoint: Endpoint;
  readonly #stage: Stage;
  readonly #name: string;
  #events: Event<Model>[] = [];
  #afterStep: (() => void)[] = [];
  #hasLogEvents = false;
  /** The number of failed disk calls before this step. */
  #failedCalls: number | undefined;

  constructor(stage: Stage, endpoint: Endpoint, log: LogEvents, name: string = log.topic) {
    this.#stage = stage;
    this.endpoint = endpoint;
    this.#log = log;
    this.topic = log.topic;
    this.#name = name;
  }

  /** Good enough to choose the next calls. */
  get model(): Model {
    return this.models[0] as Model;
  }

  async step(...calls: readonly Promise<unknown>[]): Promise<void> {
    const stage = this.#stage;
    await Promise.all(calls);
    await this.endpoint.fence();
    // The checkers learn of a commit after the event that has caused it.
    await stage.sleep(1);
    const logged = this.#log.take();
    this.#hasLogEvents = logged.length > 0;
    const events = [...logged, ...this.#events.splice(0)];
    for (const { text } of events) stage.world.note(`${this.#name}: ${text}`);
    const { states, unexplained } = linearize(this.models, events);
    const [first] = unexplained;
    if (first !== undefined) {
      const isShown = (job: Job): boolean =>
        isUnfinished(job) || first.text.includes(`"serial":${job.serial},`);
      const jobs = this.model.filter(isShown).map((job) => JSON.stringify(job));
      const lines = [
        `in ${this.#name}, the model cannot explain: ${first.text}`,
        "The changes in this step:",
        ...events.filter(({ isRead }) => !isRead).map(({ text }) => text),
        "Before it:",
        ...jobs,
      ];
      stage.cluster.report(first.rule, lines.join("\n    "));
      return;
    }
    this.#count(rare.ofStep(this.model, states));
    this.models = states;
    this.#failedCalls = stage.cluster.counts["failedCalls"];
    this.checkedIndex = this.#log.index;
    for (const action of this.#afterStep.splice(0)) action();
  }

  /** `sentAtMs` makes it a retry. */
  async produce(order: Order, sentAtMs?: number): Promise<void> {
    const stage = this.#stage;
    const { topic } = this;
    const { serial, partition, key, jobId, dedupeId, delayMs } = order;
    const record = {
      key: key === undefined ? null : Buffer.from(key),
      value: Buffer.from(JSON.stringify(order)),
    };
    if ((jobId ?? dedupeId ?? delayMs) === undefined) {
      const batch = encodeBatch([record], { nowMs: stage.world.clock().now() });
      await this.endpoint.once(({ replica }) =>
        replica.appends.appendBatch(batch, { to: { topic, partition } }),
      );
      return;
    }
    const { nowMs } = stage.world;
    const callToken = jobId && `call ${serial}`;
    const dedupeMs = dedupeId === undefined ? undefined : SLEEP_MS;
    const changes = [{ record, partition, jobId, callToken, dedupeId, dedupeMs, delayMs }];
    stage.count("produces");
    const [result] =
      (await this.endpoint.once(({ consumers }) => {
        const retryAgeMs = sentAtMs && Math.ceil(stage.world.nowMs - sentAtMs);
        return consumers.schedule({ topic, changes, retryAgeMs }, CALLER);
      })) ?? [];
    // A lost response matters most if the call has added a job.
    if (result === undefined || (!result.duplicate && stage.chance(0.3))) {
      if ((jobId ?? dedupeId) !== undefined) {
        this.unanswered.push({ order, sentAtMs: sentAtMs ?? nowMs });
      }
      if (result === undefined) return;
    }
    stage.count("results");
    this.#count(rare.ofResult(this.model, order, result));
    this.#read("J1", ["produce", order, result], (model) =>
      rules.allowsResult(model, order, result),
    );
    const { receipt, offset } = result;
    if (receipt === undefined) return;
    this.#afterStep.push(() => {
      const job = result.duplicate
        ? this.model.findLast(
            (each) =>
              each.jobId === jobId && each.dedupeId === dedupeId && rules.isResultFor(each, result),
          )
        : order;
      this.results.push({
        serial: (job as Order).serial,
        sent: { receipt, offset, partition: result.partition },
      });
    });
  }

  async lookUp(group: Group, reference: Reference): Promise<void> {
    const key = { group, topic: this.topic };
    const report = await this.endpoint.surely(async ({ consumers }) =>
      (await consumers.jobs()).stateOf(key, reference.sent, CALLER),
    );
    this.#count(rare.ofReport(this.model, reference, report));
    this.#read("J2", ["jobState", group, reference, report], (model) =>
      rules.resolveAll(model, reference).some((job) => this.#allows(job, group, report)),
    );
  }

  /** A list is no snapshot, so it is checked only if no job changes during its step. */
  async list(group: Group, state: "waiting" | "active" | "retrying" | "dead"): Promise<void> {
    const key = { group, topic: this.topic };
    const limit = this.#stage.pick(3, 100);
    const listed: ListedJob[] = [];
    let after = "";
    do {
      const query = { state, after, limit };
      const page = await this.endpoint.surely(async ({ consumers }) =>
        (await consumers.jobs()).list(key, query, CALLER),
      );
      listed.push(...page.jobs);
      after = page.next;
    } while (after !== "");
    const reports = new Map(listed.map(({ value, status }) => [orderIn(value).serial, status]));
    const isRight = (job: Job): boolean => {
      const report = reports.get(job.serial);
      if (report !== undefined) return report.state === state && this.#allows(job, group, report);
      return isLost(job, group) || statesOf(job, group).some((each) => each !== state);
    };
    this.#read(
      "J2",
      ["jobs", group, state, [...reports]],
      (model) =>
        this.#hasLogEvents ||
        (model.filter(({ serial }) => reports.has(serial)).length === listed.length &&
          model.every(isRight)),
    );
    this.#afterStep.push(() =>
      this.#count({ checkedLists: !this.#hasLogEvents && listed.length > 0 }),
    );
  }

  async change(method: "cancel" | "retry", group: Group, reference: Reference): Promise<void> {
    const key = { group, topic: this.topic };
    const response = await this.endpoint.once(async ({ consumers }) =>
      (await consumers.jobs())[method](key, reference.sent, CALLER),
    );
    this.#count(rare.ofChange(rules.resolve(this.model, reference), group, method, response));
    const change = method === "cancel" ? rules.cancelled : rules.retried;
    this.#write("J3", [method, group, reference, response], (model) =>
      rules.changed(model, group, reference, change, response),
    );
  }

  async poll(group: Group, maxLeases: number): Promise<void> {
    const requestId = String(this.#stage.below(2 ** 30));
    const request = { ...workRequest(group, this.topic), requestId, maxLeases, runRecords: 1 };
    let hasPriorities = this.topic === PRIORITIZED;
    const { leases } = await this.endpoint.surely(({ consumers, replica }) => {
      // Urgent records that the leader cannot read do not stop the others.
      const { machines } = this.#stage.cluster;
      hasPriorities &&= !machines.some((each) => each.replica === replica && each.wasDamaged);
      return consumers.work(request, CALLER);
    });
    const given = leases.flatMap(({ lease, attempt, records }) =>
      records.map(({ offset, value }) => ({
        group,
        lease,
        attempt,
        offset,
        serial: orderIn(value).serial,
      })),
    );
    const serials = given.map(({ serial }) => serial);
    const first = jobOf(this.model, serials[0] ?? -1);
    if (hasPriorities && first !== undefined) this.#count(rare.ofLease(this.model, first, group));
    // The response to a repeated poll can have another order.
    for (const serial of serials) {
      this.#write("J4", ["lease", { serial, group }], (model) =>
        rules.leased(model, group, serial, hasPriorities),
      );
    }
    this.#afterStep.push(() => this.leases.push(...given));
  }

  async report(given: Lease, outcome: Outcome): Promise<void> {
    const { group, serial, lease, offset } = given;
    const [result, progress] = OUTCOMES[outcome];
    this.leases = this.leases.filter((each) => each !== given);
    const request = { ...workRequest(group, this.topic), results: [{ lease, offset, ...result }] };
    await this.endpoint.surely(({ consumers }) => consumers.work(request, CALLER));
    this.#write("J2", [outcome, { serial, group }], (model) =>
      rules.reported(model, group, serial, progress),
    );
  }

  /** Without `letters`, it redrives all. */
  async redrive(group: Group, letters?: readonly number[]): Promise<void> {
    const key = { group, topic: this.topic };
    const redrive = letters?.map((from) => ({ from, to: from + 1 }));
    const count = await this.endpoint.once(async ({ consumers }) => {
      const table = await consumers.loaded();
      return redrive === undefined
        ? table.redrive(key)
        : (await table.change({ ...key, redrive })).redriven;
    });
    this.#count({ redrives: (count ?? 0) > 0 });
    this.#write("J2", ["redrive", group, letters, count], (model) => [
      rules.redriven(model, group, letters),
      ...(count === undefined ? [model] : []),
    ]);
  }

  async reset(group: Group, partition: number, offset: number): Promise<void> {
    const request = { group, topic: this.topic, offsets: [{ partition, offset }] };
    await this.endpoint.surely(async ({ consumers }) => (await consumers.loaded()).reset(request));
    this.#stage.count("resets");
    this.#write("J2", ["reset", request], (model) => [
      rules.reset(model, group, partition, offset),
    ]);
  }

  /** Erases the job's record, or its letter in `group`. The log shows the effect. */
  async erase(job: Job, group?: Group): Promise<void> {
    const { topic } = this;
    const letter = group && job.in[group].letter;
    const from = letter ?? job.offset;
    await this.endpoint.once(({ replica }) => {
      let of = { topic, partition: job.partition };
      if (group !== undefined && letter !== undefined) {
        of = { topic: deadTopicOf({ topic, name: group }), partition: 0 };
      } else if (job.stage !== "appended") {
        of = { topic: delayedTopicOf(replica.topicTable.named(topic)?.id ?? 0), partition: 0 };
      }
      const topicId = replica.topicTable.named(of.topic)?.id;
      if (topicId === undefined) throw replica.appends.notLeader();
      return replica.eraser.eraseAll([{ topicId, partition: of.partition, from, to: from + 1 }]);
    });
    await this.#settle();
  }

  /** Like retention that does not keep unfinished records. */
  async deleteThrough({ partition, offset }: Job): Promise<void> {
    const of = { topic: this.topic, partition };
    await this.endpoint.once(({ replica }) => replica.retention.removeBefore(of, offset + 1));
    await this.#settle();
  }

  /** Lets the groups skip missing records now. Otherwise, those block their keys until the next sweep. */
  async #settle(): Promise<void> {
    await this.endpoint.fence();
    await this.endpoint.surely(({ consumers }) => consumers.settle());
  }

  #allows(job: Job | undefined, group: Group, report: JobReport): boolean {
    // A report lacks the id if the leader cannot read the record.
    const { counts, machines } = this.#stage.cluster;
    const mayLackId =
      counts["failedCalls"] !== this.#failedCalls || machines.some(({ wasDamaged }) => wasDamaged);
    const filled = mayLackId && job?.jobId ? { jobId: job.jobId, ...report } : report;
    return rules.allowsReport(job, group, filled, this.#stage.world.clock().now());
  }

  #read(rule: string, call: readonly unknown[], allows: (model: Model) => boolean): void {
    const apply = (model: Model): Model[] => (allows(model) ? [model] : []);
    this.#events.push({ rule, text: JSON.stringify(call), isRead: true, apply });
  }

  #write(rule: string, call: readonly unknown[], apply: Event<Model>["apply"]): void {
    this.#events.push({ rule, text: JSON.stringify(call), apply });
  }

  #count(states: rare.Reached): void {
    for (const [name, isReached] of Object.entries(states)) if (isReached) this.#stage.count(name);
  }
}
