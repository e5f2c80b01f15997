/** Fills the job table with the delayed jobs of another topic, which evicts the rows of ended and dead jobs. */
import { ProglogError } from "../../src/base/index.ts";
import type { Stage } from "../queues/stage.ts";
import { CALLER } from "./clients.ts";
import { Endpoint } from "./endpoint.ts";
import { SLEEP_MS } from "./rules.ts";
import type { Workload } from "./workload.ts";

export const CROWD = "crowd";
const INTERVAL_MS = 9_000;
const PAUSE_MS = 50;

export class Crowd {
  readonly #stage: Stage;
  readonly #endpoint: Endpoint;
  readonly #workloads: readonly Workload[];
  readonly #ids: readonly string[];
  #dueAtMs = INTERVAL_MS;
  #waiting = 0;

  constructor(stage: Stage, workloads: readonly Workload[], rowsMax: number) {
    this.#stage = stage;
    this.#endpoint = new Endpoint(stage);
    this.#workloads = workloads;
    this.#ids = Array.from({ length: rowsMax }, (_, at) => `crowd${at}`);
  }

  /** Each workload calls this between its steps. They must all pause, because a full table delays leases and redrives. */
  async meet(): Promise<void> {
    const stage = this.#stage;
    const dueAtMs = this.#dueAtMs;
    if (stage.world.nowMs < dueAtMs) return;
    if (++this.#waiting === this.#workloads.length) {
      await this.#visit();
      this.#waiting = 0;
      this.#dueAtMs = stage.world.nowMs + INTERVAL_MS;
    }
    while (this.#dueAtMs === dueAtMs && stage.isStormy) await stage.sleep(PAUSE_MS);
  }

  async #visit(): Promise<void> {
    const endpoint = this.#endpoint;
    const record = { value: null };
    const outcomes = await Promise.all(
      this.#ids.map((jobId) =>
        endpoint.attempt(({ consumers }) =>
          consumers.schedule(
            { topic: CROWD, changes: [{ record, partition: 0, jobId, delayMs: SLEEP_MS }] },
            CALLER,
          ),
        ),
      ),
    );
    if (outcomes.some(isTableFull)) this.#stage.count("fullTables");
    await endpoint.fence();
    await Promise.all(this.#workloads.map((workload) => workload.onFullTable()));
    await endpoint.surely(({ consumers }) =>
      Promise.all(this.#ids.map((jobId) => consumers.tryCancel(CROWD, { id: "", jobId }, CALLER))),
    );
    await Promise.all(this.#workloads.map((workload) => workload.afterFullTable()));
  }
}

function isTableFull(outcome: unknown): boolean {
  return outcome instanceof ProglogError && outcome.details["limit"] === "job_ids";
}
