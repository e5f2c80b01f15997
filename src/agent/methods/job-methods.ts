/** The methods that report a record's processing state in a worker group. */
import { deadTopicOf } from "#base";
import type { Consumers, JobCaller } from "#groups/consumers/driver";
import type { CallAccess, ConsumerKey } from "#server/service";
import type { SomeHandlers } from "./leader-methods.ts";
import { partitionOf } from "./request-fields.ts";

export function jobMethods(consumers: Pick<Consumers, "jobs">, hasGate: boolean): SomeHandlers {
  const callerOf = (
    { group: name, topic }: ConsumerKey,
    access: CallAccess | undefined,
    signal?: AbortSignal,
  ): JobCaller => ({
    subject: access?.caller.subject ?? "",
    signal,
    mayReadLetters: () => access?.allows(deadTopicOf({ name, topic })) ?? !hasGate,
  });
  return {
    GetJobState: async (request, access, signal) => {
      const key = { group: request.group, topic: partitionOf(request).topic };
      return (await consumers.jobs(signal)).stateOf(key, request, callerOf(key, access, signal));
    },
    CancelJob: () => ({ changed: false }),
    RetryJob: () => ({ changed: false }),
    ListJobs: () => ({ jobs: [], next: "" }),
    WaitForJobs: async (request, access, signal) => {
      const { group, jobs: positions = [], waitMs = 0 } = request;
      const key = { group, topic: partitionOf(request).topic };
      const jobs = await consumers.jobs(signal);
      return { jobs: await jobs.waitFor(key, positions, waitMs, callerOf(key, access, signal)) };
    },
  };
}
