import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import * as limits from "../limits.ts";

/**
 * Counts the accepted connections on all ports of a process. The system limits the number of file
 * descriptors (`ulimit -n`), and the log needs some of them.
 */
export class ConnectionSlots {
  /** The maximum number of client connections. */
  readonly max: number;
  readonly #idleClosers = new Set<() => void>();
  #taken = 0;

  /** `descriptorsMax` is the process's limit; undefined if there is none. */
  constructor(descriptorsMax: number | undefined) {
    const others = Math.min(limits.otherDescriptors, (descriptorsMax ?? Infinity) / 2);
    this.max = Math.floor((descriptorsMax ?? Infinity) - others);
  }

  /** Whether the number of open connections exceeds the client connection limit. */
  get isFull(): boolean {
    return this.#taken > this.max;
  }

  /**
   * Registers a function that closes unused connections. It is called when a new connection finds
   * no free slot.
   */
  onFull(closeIdle: () => void): () => void {
    this.#idleClosers.add(closeIdle);
    return () => this.#idleClosers.delete(closeIdle);
  }

  /** Counts a connection until it is closed. Returns false if there is no slot. */
  take(socket: Socket): boolean {
    if (this.#taken >= this.max) for (const closeIdle of this.#idleClosers) closeIdle();
    if (this.#taken >= this.max + limits.connectionsOverMax) return false;
    this.#taken += 1;
    socket.once("close", () => (this.#taken -= 1));
    return true;
  }
}

let shared: ConnectionSlots | undefined;

/** Returns the connection counter that all ports of this process share. */
export function processSlots(): ConnectionSlots {
  return (shared ??= new ConnectionSlots(descriptorsMax()));
}

let knownDescriptorsMax: number | undefined;

/** The soft limit on open file descriptors. Node raises it to the hard limit at startup. */
export function descriptorsMax(): number | undefined {
  return (knownDescriptorsMax ??= descriptorsMaxOfLinux() ?? descriptorsMaxOfReport());
}

function descriptorsMaxOfLinux(): number | undefined {
  try {
    const soft = /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "latin1"))?.[1];
    return soft === undefined ? undefined : Number(soft);
  } catch {
    // Other systems have no such file.
    return undefined;
  }
}

/** Reads the limit from Node's diagnostic report, which is portable but takes several milliseconds. */
function descriptorsMaxOfReport(): number | undefined {
  // Node's types do not include this property yet.
  const report = process.report as NodeJS.ProcessReport & { excludeNetwork: boolean };
  // Set `excludeNetwork`, because Node would otherwise do a reverse DNS lookup for every open connection.
  const { excludeNetwork } = report;
  report.excludeNetwork = true;
  try {
    const { userLimits } = report.getReport() as {
      readonly userLimits?: { readonly open_files?: { readonly soft: number | "unlimited" } };
    };
    const soft = userLimits?.open_files?.soft;
    return typeof soft === "number" ? soft : undefined;
  } finally {
    report.excludeNetwork = excludeNetwork;
  }
}
