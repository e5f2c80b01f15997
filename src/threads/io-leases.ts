/**
 * Worker threads use the same libuv pool as the main thread, but cannot call its scheduler. So they ask it for a *lease*
 * of one pool thread, by message. A lease serves consecutive calls, because a busy event loop responds slowly.
 */
import type { MessagePort } from "node:worker_threads";
import type { AcquireThread, IoFlow } from "./io-scheduler.ts";
import * as limits from "./limits.ts";

/** A message with a flow requests a lease, and one without ends it. The main thread grants a lease by sending its id. */
interface LeaseMessage {
  readonly id: number;
  readonly flow?: IoFlow;
}

/** The main thread's side. The port closes when the worker exits, which returns all its leases. */
export function grantLeases(port: MessagePort, acquire: AcquireThread): void {
  const granted = new Map<number, () => void>();
  let isClosed = false;
  const end = (id: number): void => {
    const release = granted.get(id);
    granted.delete(id);
    release?.();
  };
  port.on("message", ({ id, flow }: LeaseMessage) => {
    if (flow === undefined) {
      end(id);
      return;
    }
    acquire(flow, (release) => {
      granted.set(id, release);
      if (isClosed) end(id);
      else port.postMessage(id);
    });
  });
  port.on("close", () => {
    isClosed = true;
    for (const id of granted.keys()) end(id);
  });
  port.unref();
}

interface Lease {
  readonly id: number;
  readonly kind: IoFlow["kind"];
  readonly expiresAtMs: number;
}

/** The worker's side. */
export function requestLeases(port: MessagePort): AcquireThread {
  const waiting = new Map<number, () => void>();
  const idle = new Map<Lease, NodeJS.Timeout>();
  let lastId = 0;
  const giveBack = (lease: Lease): void => {
    idle.delete(lease);
    port.postMessage({ id: lease.id } satisfies LeaseMessage);
  };
  const release = (lease: Lease): void => {
    // Return the lease if requests are waiting, because it could hold the only thread available to them.
    if (waiting.size > 0 || performance.now() >= lease.expiresAtMs) giveBack(lease);
    else idle.set(lease, setTimeout(giveBack, limits.threadLeaseIdleMs, lease));
  };
  port.on("message", (id: number) => waiting.get(id)?.());
  return (flow, start) => {
    for (const [lease, timer] of idle) {
      if (lease.kind !== flow.kind) continue;
      clearTimeout(timer);
      idle.delete(lease);
      start(() => release(lease));
      return;
    }
    const id = ++lastId;
    waiting.set(id, () => {
      waiting.delete(id);
      const lease = {
        id,
        kind: flow.kind,
        expiresAtMs: performance.now() + limits.threadLeaseMsMax,
      };
      start(() => release(lease));
    });
    port.postMessage({ id, flow } satisfies LeaseMessage);
  };
}
