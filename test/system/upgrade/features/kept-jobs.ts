/** Retention keeps unfinished jobs during each replacement of a server, and deleted jobs keep their outcomes. */
import assert from "node:assert/strict";
import { valuesIn } from "../../../support/stored-state.ts";
import { until } from "../../kafka/tools/until.ts";
import { retryOnRelease } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const GROUP = "exporters";
/** Without `keepUnfinished`, this limit would leave only the last job. */
const RETENTION = { bytes: 1, keepUnfinished: true };
/** The jobs of each step, and the states in which they end. */
const JOBS = [
  { value: "good", state: "finished" },
  { value: "bad", state: "dead" },
] as const;

export async function keptJobs({ cluster, client }: Scene): Promise<Part> {
  // The leader may not know the versions of all servers yet.
  await until("the topic is accepted", () =>
    client.createTopic("exports", { retention: RETENTION, ifMissing: true }),
  );
  const jobs = client.topic("exports");
  let count = 0;
  const addJobs = async (): Promise<void> => {
    for (const { value } of JOBS) await jobs.produce({ value });
    count += JOBS.length;
  };
  await addJobs();
  return {
    /** Handles the jobs of the previous step, and adds others that wait for the next one. */
    async step() {
      // Errors after which the worker continues are expected after a restart.
      await jobs.consumer(GROUP, { follow: false, onError: () => undefined }).run((job) => {
        if (job.text() === "bad") job.reject("it is bad");
      });
      await addJobs();
    },
    async compare(own) {
      const kept = await until("retention has deleted the handled jobs", async () => {
        const values = await valuesIn(own, "exports");
        return values.length <= JOBS.length ? values : undefined;
      });
      assert.deepEqual(
        kept,
        JOBS.map(({ value }) => value),
      );
      for (let offset = 0; offset < count; offset++) {
        const { state } = await retryOnRelease(cluster, () =>
          own.topic("exports").jobState(GROUP, { offset }),
        );
        const isHandled = offset < count - JOBS.length;
        const expected = isHandled ? JOBS[offset % JOBS.length]?.state : "waiting";
        assert.equal(state, expected, `job ${offset}`);
      }
    },
  };
}
