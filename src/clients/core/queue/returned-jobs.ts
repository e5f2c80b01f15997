/** Helps to build the objects that a queue returns, and remembers which job each stands for. */
import type { JobReference } from "../jobs/job-types.ts";

const returnedJobs = new WeakMap<object, { topic: string; reference: JobReference }>();

export function rememberJob(job: object, topic: string, reference: JobReference): void {
  returnedJobs.set(job, { topic, reference });
}

/** Undefined unless a queue of this topic has returned `job`. */
export function referenceOfReturned(topic: string, job: object): JobReference | undefined {
  const known = returnedJobs.get(job);
  return known?.topic === topic ? known.reference : undefined;
}

/** Removes the fields that are undefined. */
export function defined<T extends object>(fields: {
  readonly [Name in keyof T]: T[Name] | undefined;
}): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T;
}

export function dateOf(ms: number | undefined): Date | undefined {
  return ms === undefined ? undefined : new Date(ms);
}
