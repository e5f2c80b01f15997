/** A record for a handler. As JSON, it has about 100 bytes. */
export interface Job {
  /** Empty for a job that needs no order. */
  readonly key: string;
  /** Increases in the order of publication. */
  readonly number: number;
  readonly padding: string;
}

export function idOf(job: Job): string {
  return `job-${job.number}`;
}

/** Jobs with at least this delay never reach a handler. */
export const PARKED_MS = 3_600_000;

export interface DelayedJob extends Job {
  /** When it is due, in milliseconds since 1970. */
  readonly atMs: number;
}

export interface WorkOptions {
  /** The most handlers at once. */
  readonly concurrency: number;
}

/** Ends a worker. Resolves with the `performance.now()` at which its last result was acknowledged. */
export type StopWorker = () => Promise<number>;

/** A durable queue of jobs, used through its own client for Node. */
export interface Queue {
  /** Appends jobs in the fastest way. */
  fill(jobs: readonly Job[]): Promise<unknown>;
  /** Prepares the server for a backlog that `fill` has made. */
  filled?(): Promise<unknown>;
  publish(job: Job): Promise<unknown>;
  /** Gives each job its `idOf`. */
  publishWithIds?(jobs: readonly Job[]): Promise<unknown>;
  /** Gives the job its `idOf`, and resolves once a worker has finished it. */
  publishAndWait?(job: Job): Promise<unknown>;
  publishDelayed?(job: DelayedJob): Promise<unknown>;
  /** Only if the client has a faster way than many calls at once. */
  fillDelayed?(jobs: readonly DelayedJob[]): Promise<unknown>;
  /** Starts a worker. A job is finished when `handle` returns. */
  work(handle: (job: Job) => void, options: WorkOptions): Promise<StopWorker>;
}

/** The server of a queue, which is on 127.0.0.1. */
export interface QueuePlace {
  readonly port: number;
  /** The folder in which the client's packages are installed. */
  readonly folder: string;
}

export const WAIT_MS_MAX = 20_000;

export const HOST = "127.0.0.1";
