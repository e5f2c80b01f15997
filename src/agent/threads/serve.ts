import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { assert, JobSession } from "#base";
import type { Job } from "#base";
import { delegateScheduling, requestLeases } from "#threads";
import { failureOf } from "./messages.ts";
import type { JobResponse, Request } from "./messages.ts";

/**
 * Runs the jobs that the pool sends to this thread. On startup, posts a message to tell the pool that the thread is
 * ready.
 */
export function serve(jobs: readonly Job<never, unknown>[]): void {
  const port = parentPort;
  assert(port !== null, "only a thread serves jobs");
  delegateScheduling(requestLeases(workerData as MessagePort));
  const byName = new Map(jobs.map((job) => [job.name, job]));
  assert(byName.size === jobs.length, "two jobs have the same name");
  const running = new Map<number, AbortController>();
  const sessions = new Map<number, JobSession>();
  const sessionOf = (id: number): JobSession => {
    const session = sessions.get(id) ?? new JobSession();
    sessions.set(id, session);
    return session;
  };

  const respond = async ({ id, sessionId, input }: Request, name: string): Promise<void> => {
    const abort = new AbortController();
    running.set(id, abort);
    try {
      const job = byName.get(name);
      assert(job !== undefined, `the job ${name} is not in the list of jobs`);
      const session = sessionId === undefined ? undefined : sessionOf(sessionId);
      const output = await job.run(input as never, abort.signal, session);
      port.postMessage({ id, output } satisfies JobResponse, [...addBuffers(output, new Set())]);
    } catch (caught) {
      port.postMessage({ id, failure: failureOf(caught) } satisfies JobResponse);
    } finally {
      running.delete(id);
    }
  };
  port.on("message", (request: Request) => {
    const { id, name } = request;
    if (name !== undefined) return void respond(request, name);
    running.get(id)?.abort();
    sessions.get(id)?.end();
    sessions.delete(id);
  });
  port.postMessage(undefined);
}

/**
 * Collects the buffers in `value` that can be transferred to another thread. Small buffers are left out, and therefore
 * copied, because a small one may be the pool that Node shares between unrelated `Buffer`s.
 */
function addBuffers(value: unknown, found: Set<ArrayBuffer>): Set<ArrayBuffer> {
  const buffer = ArrayBuffer.isView(value) ? value.buffer : value;
  if (buffer instanceof ArrayBuffer) {
    if (buffer.byteLength > POOL_BYTES_MAX) found.add(buffer);
  } else if (typeof buffer === "object" && buffer !== null) {
    for (const each of Object.values(buffer)) addBuffers(each, found);
  }
  return found;
}

/** The maximum size of Node's `Buffer` pool. Newer versions of Node add a few bytes for alignment. */
const POOL_BYTES_MAX = Buffer.poolSize + 64;
