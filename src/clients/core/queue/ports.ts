/** What a queue needs from its client, and the state that its parts share. */
import type { Admin } from "../admin/admin.ts";
import type { JobPorts } from "../jobs/topic-jobs.ts";
import type { OutputCodec } from "../worker/output-codecs.ts";
import type { WorkerPorts } from "../worker/ports.ts";
import type { WorkRequest } from "#base";

export interface QueueCodec extends Pick<OutputCodec, "headersOf"> {
  /** Throws or rejects for invalid data. */
  encode(data: unknown): Uint8Array | Promise<Uint8Array>;
  decode(bytes: Uint8Array): unknown;
}

export interface QueuePorts extends JobPorts {
  readonly worker: WorkerPorts;
  /** Returns the codec for the `schema` option, which can be undefined. */
  codecOf(schema: unknown): QueueCodec;
  /** Makes the client's `close` wait for an append. */
  track<T>(append: Promise<T>): Promise<T>;
}

export interface QueueContext {
  readonly ports: QueuePorts;
  readonly admin: Admin;
  readonly topic: string;
  readonly group: string;
  readonly codec: QueueCodec;
  /** False for a topic that was created without priorities. It changes once the client notices a recreation. */
  readonly hasPriorities: boolean;
}

/** The contexts of queue objects, for a handler's `add`. */
export const contexts: WeakMap<object, QueueContext> = new WeakMap();

/** Tells the server that the request's group is that of a queue. */
export function asQueue(request: WorkRequest): WorkRequest {
  return { ...request, settings: { ...request.settings, queue: true } };
}
