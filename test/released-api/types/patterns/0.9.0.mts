/** Ways to use the types of 0.9.0 that its manual does not show. This file must compile with that release. */
import type { ActiveJob, Queue } from "proglog";

interface Mail {
  to: string;
}

declare const mail: Queue<Mail>;

export const handle = (job: ActiveJob<Mail>): string => `${job.id} ${job.data.to} ${job.attempt}`;

export const stub: Pick<Queue<Mail>, "add"> = {
  add: () => Promise.resolve({ id: "a", duplicate: false }),
};

export async function readResults(): Promise<(number | string | boolean | undefined)[]> {
  const added = await mail.add({ to: "ada" }, { priority: "high" });
  // @ts-expect-error The data has another type.
  await mail.add({ from: "ada" });
  const job = await mail.get(added.id);
  return [added.duplicate, job?.state, job?.data?.to, (await mail.counts()).dead];
}
