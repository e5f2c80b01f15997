/** Sorting, kept jobs and job outcomes at work while servers of two versions share a cluster. */
import assert from "node:assert/strict";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { sparseSegmentsIn } from "../../fixtures/level-6.ts";
import {
  assertClicks,
  CLICK_PARTITIONS,
  clickAt,
  CLICKS_PER_SEGMENT,
  SORTED_SEGMENT_BYTES,
  sortedPacksIn,
  sortedSegmentsIn,
} from "../../fixtures/level-7.ts";
import { CLICKS, valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { retryOnRelease } from "./upgrade.ts";

const GROUP = "exporters";
/** Without `keepUnfinished`, this limit would leave only the last job. */
const RETENTION = { bytes: 1, keepUnfinished: true };
/** The jobs of each step, and the states in which they end. */
const JOBS = [
  { value: "good", state: "finished" },
  { value: "bad", state: "dead" },
] as const;

/** Call `step` between the replacements of servers. Retention must keep unfinished jobs during each of them. */
export class Level7Load implements AsyncDisposable {
  readonly #cluster: ClusterProcesses;
  readonly #archive: string;
  readonly #client: Client;
  #clicks = 0;
  #jobs = 0;
  /** The sorted segments that `sort` has waited for begin before this index. */
  #sortedEnd = 0;

  constructor(cluster: ClusterProcesses, archive: string) {
    this.#cluster = cluster;
    this.#archive = archive;
    this.#client = connect(cluster.addresses.join(","));
  }

  async start(): Promise<void> {
    // The leader may not know the versions of all servers yet.
    await until("the topic is accepted", () =>
      this.#client.createTopic("exports", { retention: RETENTION, ifMissing: true }),
    );
    await this.#client.createTopic(CLICKS, { partitions: CLICK_PARTITIONS });
    await this.#addJobs();
  }

  /** Handles the jobs of the previous step, and adds others that wait for the next one. */
  async step(): Promise<void> {
    // Errors after which the worker continues are expected after a restart.
    const options = { follow: false, onError: () => undefined };
    await this.#client
      .topic("exports")
      .consumer(GROUP, options)
      .run((job) => {
        if (job.text() === "bad") job.reject("it is bad");
      });
    await this.#addJobs();
  }

  /** Appends small batches. Resolves when all servers and the archive have sorted some of them. */
  async sort(): Promise<void> {
    const { commitIndex } = await this.#client.status();
    // The first segment has earlier entries, and the last one stays active.
    for (const end = this.#clicks + 3 * CLICKS_PER_SEGMENT; this.#clicks < end; this.#clicks++) {
      const appends = Array.from({ length: CLICK_PARTITIONS }, (_, partition) =>
        this.#client
          .topic(CLICKS, { partition })
          .produce({ value: clickAt(partition, this.#clicks) }),
      );
      await Promise.all(appends);
    }
    await until("all servers and the archive have sorted", async () => {
      const all = [...this.#dataDirs.map(sortedSegmentsIn), await sortedPacksIn(this.#archive)];
      return all.every((firsts) => firsts.some((first) => first > commitIndex)) || undefined;
    });
    this.#sortedEnd = (await this.#client.status()).commitIndex;
  }

  /**
   * Appends a large record. Returns whether tiering has evicted the segments of `sort`. Small sparse segments stay local,
   * but they have room for only a part of what one call of `sort` appends.
   */
  async evict(): Promise<boolean> {
    const value = new Uint8Array(SORTED_SEGMENT_BYTES);
    await this.#client.topic("filler", { create: true }).produce({ value });
    return this.#dataDirs.every((dataDir) => {
      const sparse = sparseSegmentsIn(dataDir).map(({ firstIndex }) => firstIndex);
      return sortedSegmentsIn(dataDir).every(
        (first) => first > this.#sortedEnd || sparse.includes(first),
      );
    });
  }

  /** Checks the records and the job states that a server returns. */
  async compare(address: string): Promise<void> {
    await using client = connect(`ipv4:${address}`);
    await retryOnRelease(this.#cluster, () => client.offsets({ consistency: "linearizable" }));
    await assertClicks(client, this.#clicks);
    const kept = await until("retention has deleted the handled jobs", async () => {
      const values = await valuesIn(client, "exports");
      return values.length <= JOBS.length ? values : undefined;
    });
    assert.deepEqual(
      kept,
      JOBS.map(({ value }) => value),
    );
    for (let offset = 0; offset < this.#jobs; offset++) {
      const { state } = await retryOnRelease(this.#cluster, () =>
        client.topic("exports").jobState(GROUP, { offset }),
      );
      const isHandled = offset < this.#jobs - JOBS.length;
      assert.equal(
        state,
        isHandled ? JOBS[offset % JOBS.length]?.state : "waiting",
        `job ${offset}`,
      );
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client.close();
  }

  async #addJobs(): Promise<void> {
    const jobs = this.#client.topic("exports");
    for (const { value } of JOBS) await jobs.produce({ value });
    this.#jobs += JOBS.length;
  }

  get #dataDirs(): string[] {
    return this.#cluster.addresses.map((_, at) => this.#cluster.dataDir(at));
  }
}
