/**
 * The thread that extends leases while handlers block the event loop. It only repeats calls that the main
 * thread has encoded. It uses `node:http2`, because it could not import the client in an application's bundle.
 */
import { MessageChannel, type MessagePort, Worker } from "node:worker_threads";
import { METHODS } from "#protocols/api";
import type { DirectAccess } from "../connection/connection.ts";
import * as limits from "../limits.ts";

/** What to do for a worker until its next plan. */
export interface Plan {
  readonly serial: number;
  readonly leasesCount: number;
  readonly leaseMs: number;
  /** The time until the first call. */
  readonly delayMs: number;
  readonly request: Uint8Array;
  /** Undefined: as in the plan before. */
  readonly access: DirectAccess | undefined;
}

export interface PlanAnswer {
  readonly serial: number;
  /** When the call was sent, from the arrival of its plan. */
  readonly afterMs: number;
  readonly response: Uint8Array;
}

/**
 * Each lease of the process accounts for half of `leaseMs`, and a single one for nothing. A handler that
 * blocks for ever therefore still loses its record.
 */
const SOURCE = `
  import("node:worker_threads").then(({ parentPort, workerData }) => {
    const { path, extensionsPerLease, blockedLeasesMax, answerBytesMax } = workerData;
    let leasesTotal = 0;

    async function call(address, tls, request, timeoutMs) {
      const [{ connect }, { checkServerIdentity }] = [await import("node:http2"), await import("node:tls")];
      const session = connect((tls ? "https://" : "http://") + address, tls && {
        ...tls,
        minVersion: "TLSv1.3",
        checkServerIdentity: (host, certificate) => checkServerIdentity(tls.serverName ?? host, certificate),
      });
      session.on("error", () => {});
      try {
        const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" };
        const stream = session.request(headers, { signal: AbortSignal.timeout(timeoutMs) });
        const prefix = Buffer.alloc(5);
        prefix.writeUInt32BE(request.length, 1);
        stream.end(Buffer.concat([prefix, request]));
        let answer = Buffer.alloc(0);
        for await (const chunk of stream) {
          answer = Buffer.concat([answer, chunk]);
          if (answer.length > answerBytesMax) return undefined;
        }
        const isWhole = answer.length >= 5 && answer[0] === 0 && answer.readUInt32BE(1) === answer.length - 5;
        return isWhole ? new Uint8Array(answer.subarray(5)) : undefined;
      } finally {
        session.destroy();
      }
    }

    parentPort.on("message", (port) => {
      let plan, arrivedMs, access, timer, failures = 0;
      function follow(next) {
        leasesTotal += (next?.leasesCount ?? 0) - (plan?.leasesCount ?? 0);
        [plan, arrivedMs, access] = [next, performance.now(), next?.access ?? access];
        clearTimeout(timer);
        if (plan?.leasesCount > 0) timer = setTimeout(extend, plan.delayMs);
      }
      async function extend() {
        const { serial, leaseMs, request } = plan;
        const afterMs = performance.now() - arrivedMs;
        if (afterMs > leaseMs * blockedLeasesMax) return;
        timer = setTimeout(extend, leaseMs / extensionsPerLease);
        if (leasesTotal < 2 || afterMs > (leaseMs * leasesTotal) / 2) return;
        // Counted first, so that the next call does not wait for a server that hangs.
        const at = failures++ % access.addresses.length;
        const response = await call(access.addresses[at], access.tls, request, leaseMs).catch(() => undefined);
        if (response === undefined) return;
        failures = at;
        port.postMessage({ serial, afterMs, response });
      }
      port.on("message", follow).on("close", () => follow(undefined));
    });
  });`;

export class LeaseThread {
  readonly #thread: Worker;

  /** Throws if the process may not start threads. */
  constructor(onError: (error: unknown) => void) {
    const workerData = {
      path: METHODS.Work.path,
      extensionsPerLease: limits.extensionsPerLease,
      blockedLeasesMax: limits.blockedLeasesMax,
      answerBytesMax: limits.grpcAnswerBytesMax,
    };
    // Without the options of the process, which can preload modules of the application.
    this.#thread = new Worker(SOURCE, { eval: true, workerData, execArgv: [], env: {} });
    this.#thread.on("error", onError).unref();
  }

  /** The channel of one worker, which takes each `Plan` and returns each `PlanAnswer`. */
  open(): MessagePort {
    const { port1, port2 } = new MessageChannel();
    this.#thread.postMessage(port2, [port2]);
    return port1;
  }

  end(): void {
    void this.#thread.terminate();
  }
}
