import type { Row } from "../../support/row.ts";
import { compareJobCosts } from "./job-costs.ts";

export const row: Row = {
  run: (context) =>
    compareJobCosts(context, {
      ours: { calls: "queue" },
      theirs: { calls: "beneath a queue" },
      rows: {
        enqueue: "queue.add, CPU time, against produce with a jobId",
        handle: "queue.work, CPU time, against a consumer",
      },
      ratioMax: 1.1,
    }),
};
