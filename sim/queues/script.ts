import { worldsError } from "../compaction/stage.ts";
import { Play } from "../harness/index.ts";
import type { ReplicaCluster } from "../replica/cluster.ts";
import { GROUP_OF, JOB_TOPICS } from "./jobs.ts";
import type { Served } from "./server.ts";
import type { Stage } from "./stage.ts";
import type { Workers } from "./workers.ts";

const SETTLE_MS = 90_000;
const LOOK_MS = 200;

/** The steps before and after the storm, which must succeed. They do nothing after a violation. */
export class Script {
  readonly play: Play<ReplicaCluster>;
  readonly #stage: Stage;

  constructor(stage: Stage) {
    this.#stage = stage;
    // The archive and Kafka's coordinator yield to the event loop, so it runs after every event.
    this.play = new Play(stage.cluster, true);
  }

  /** Repeats a call to the leader until it resolves with true. */
  async repeat(
    rule: string,
    what: string,
    attempt: (served: Served) => Promise<boolean>,
    timeoutMs: number = SETTLE_MS,
  ): Promise<void> {
    const { play } = this;
    const endMs = play.world.nowMs + timeoutMs;
    while (play.violations.length === 0) {
      const outcome = await play.answer(this.#stage.call(attempt).catch(worldsError));
      if (outcome === true) return;
      const cause = outcome instanceof Error ? ` (${outcome.message})` : "";
      play.expect(rule, play.world.nowMs < endMs, `not reached without faults: ${what}${cause}`);
      await play.run(LOOK_MS);
    }
  }

  /** Runs all workers until their groups have finished, and then closes them. */
  async runJobs(rule: string, workers: Workers): Promise<void> {
    const { play } = this;
    if (play.violations.length > 0) return;
    for (const topic of JOB_TOPICS) workers.start(topic);
    await this.repeat(rule, "the workers finish all jobs", async ({ replica, consumers }) => {
      await replica.retention.look();
      const table = await consumers.loaded();
      return table.whenCommitted(() =>
        JOB_TOPICS.every(
          (topic) => table.summary({ group: GROUP_OF[topic], topic })?.lagRecords === 0,
        ),
      );
    });
    await play.answer(Promise.all(JOB_TOPICS.map((topic) => workers.close(topic))));
    if (play.violations.length > 0) return;
    const { open } = this.#stage.checker.jobs;
    play.expect("U4", open.length === 0, `the groups have finished without ${open.join(", ")}`);
  }
}
