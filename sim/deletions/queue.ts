/** The clients of one queue name. Their jobs die, fail, wait and repeat, so that the leader has work in the background. */
import { deadTopicOf } from "../../src/base/index.ts";
import type { ScheduleChange, WorkRequest, WorkResult } from "../../src/base/index.ts";
import { CALLER } from "../jobs/clients.ts";
import { KEEP, requestOf } from "../queues/clients.ts";
import type { Served } from "../queues/server.ts";
import type { Stage } from "../queues/stage.ts";

const GROUP = "workers";
const IDS = 20;

export class Queue {
  readonly name: string;
  readonly #stage: Stage;
  readonly #key: { readonly group: string; readonly topic: string };
  readonly #request: WorkRequest;
  #serial = 0;
  /** The serials of the acknowledged jobs. */
  readonly #added: number[] = [];
  /** This many of `#added` were acknowledged before a deletion that has succeeded. */
  #deletedCount = 0;

  constructor(stage: Stage, name: string) {
    this.#stage = stage;
    this.name = name;
    this.#key = { group: GROUP, topic: name };
    this.#request = requestOf(GROUP, name);
  }

  /** A successor can have fewer partitions. */
  async create({ replica, consumers }: Served): Promise<void> {
    const { name } = this;
    if (replica.topicTable.named(name) === undefined) {
      const partitions = this.#stage.pick(1, 2);
      const settings = { ...KEEP, "retention.ms": "500", "backlog.bytes.max": "1048576" };
      await replica.appends.changeTopic({ kind: "create", name, partitions, settings });
      this.#stage.count("creations");
    }
    await consumers.work(this.#request, CALLER);
  }

  async add({ consumers }: Served): Promise<void> {
    const stage = this.#stage;
    const serial = ++this.#serial;
    const jobId = `id${stage.below(IDS)}`;
    const change: ScheduleChange = {
      record: { value: Buffer.from(String(serial)) },
      ...stage.pick<ScheduleChange>(
        { jobId },
        { jobId },
        { jobId },
        { jobId, delayMs: 1 + stage.below(500) },
        { dedupeId: jobId, dedupeMs: 1_000 },
        { id: "schedule", cron: "* * * * *", overlap: "skip" },
      ),
    };
    stage.count("produces");
    await consumers.schedule({ topic: this.name, changes: [change] }, CALLER);
    stage.count("results");
    if (change.cron !== undefined) stage.count("schedules");
    this.#added.push(serial);
  }

  async work({ consumers }: Served, waitMs: number): Promise<void> {
    const stage = this.#stage;
    const deletedCount = this.#deletedCount;
    const { leases } = await consumers.work({ ...this.#request, maxLeases: 5, waitMs }, CALLER);
    const results = leases.map(({ lease, topic, records: [record] }): WorkResult => {
      const serial = Number(Buffer.from(record?.value ?? []).toString());
      if (topic === this.name && this.#added.slice(0, deletedCount).includes(serial)) {
        stage.cluster.report("H2", `${topic} has leased job ${serial} of a deleted queue`);
      }
      const outcome = stage.pick("done", "reject", "reject", "fail");
      stage.count(`outcomes.${outcome}`);
      const delay = outcome === "fail" && { delayMs: stage.below(500) };
      return { lease, offset: record?.offset ?? 0, outcome, ...delay };
    });
    if (results.length > 0) await consumers.work({ ...this.#request, results }, CALLER);
  }

  /** A call that continues over several turns, or that leaves work for the background. */
  async operate({ admin, consumers, replica }: Served): Promise<unknown> {
    const stage = this.#stage;
    const key = this.#key;
    const jobs = await consumers.jobs();
    const job = { jobId: `id${stage.below(IDS)}` };
    return stage.pick<() => Promise<unknown>>(
      () => admin.ask("redrive", key, undefined).then(() => stage.count("redrives")),
      () => jobs.retry(key, job, CALLER),
      () => jobs.waitFor(key, [job], 500, CALLER),
      () => jobs.cancelAll(key, stage.pick("waiting", "delayed", "retrying", "dead"), CALLER),
      () => jobs.list(key, { state: stage.pick("dead", "finished"), after: "" }, CALLER),
      () => jobs.counts(key, CALLER),
      () => replica.retention.look(),
    )();
  }

  /** Deletes the queue, its dead-letter topic or its group. */
  async deleteAny(served: Served): Promise<void> {
    const kind = this.#stage.pick("queues", "queues", "deadTopics", "groups");
    if (kind === "queues") {
      await this.delete(served);
    } else if (kind === "deadTopics") {
      const name = deadTopicOf({ name: GROUP, topic: this.name });
      await served.replica.appends.changeTopic({ kind: "delete", name });
    } else {
      await (await served.consumers.loaded()).delete(this.#key);
    }
    this.#stage.count(`deleted.${kind}`);
  }

  async delete({ replica }: Served): Promise<void> {
    const count = this.#added.length;
    await replica.appends.changeTopic({ kind: "delete", name: this.name });
    this.#deletedCount = Math.max(this.#deletedCount, count);
  }
}
