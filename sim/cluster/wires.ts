import { chance } from "../../src/base/index.ts";
import { Links, type NetworkOptions, type World } from "../world/index.ts";
import type { Host } from "./host.ts";
import { SimulatedSocket } from "./socket.ts";

/** A lost packet is sent again after this time. */
const RETRY_MS = 200;
const SYN_RETRY_MS = 1_000;
/** The largest write that passes a link with a wrong MTU. */
const PACKET_BYTES_MAX = 1_400;

/**
 * Connections between machines with the guarantees of TCP: in order or not at all. Packet loss
 * delays them, and a blocked link silences them until it is unblocked or a timeout ends them. A
 * machine without power responds only after its restart, and then resets its old connections.
 */
export class Wires extends Links {
  /** The links with a wrong MTU. A connection on one hangs at its first large write, and a new one works until then. */
  dropsLarge: (from: number, to: number) => boolean = () => false;
  /** The bandwidth of each connection, in each direction. */
  bytesPerSecond: number = Infinity;
  readonly #hosts: readonly Host[];
  readonly #sockets: Map<number, Set<SimulatedSocket>> = new Map();

  constructor(world: World, options: NetworkOptions, hosts: readonly Host[]) {
    super(world, options);
    this.#hosts = hosts;
  }

  /** Connects a process to the listener on a machine; rejects if there is none. */
  dial(from: Host, to: Host, signal: AbortSignal): Promise<SimulatedSocket> {
    const { process } = from;
    const { life } = process;
    return new Promise((resolve, reject) => {
      const attempt = (): void => {
        if (signal.aborted) return;
        if (!this.#reaches(from.number, to.number) || !this.#reaches(to.number, from.number)) {
          this.world.after(SYN_RETRY_MS, attempt);
          return;
        }
        const { accept } = to;
        const ends = accept === undefined ? undefined : this.#connect(from, to);
        if (ends !== undefined) to.run(() => accept?.(ends.to));
        this.world.after(this.#arrivesInMs(to.number, from.number), () => {
          process.run(life, () => {
            if (ends === undefined) reject(new Error("ECONNREFUSED"));
            else resolve(ends.from);
          });
        });
      };
      this.world.after(2 * this.#arrivesInMs(from.number, to.number), attempt);
    });
  }

  /** A process has ended; closes its connections. */
  abandon(number: number, how: "kill" | "power"): void {
    const sockets = this.#sockets.get(number) ?? [];
    this.#sockets.delete(number);
    for (const socket of sockets) socket.abandon(how);
  }

  override reset(a: number, b: number): void {
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      for (const socket of this.#sockets.get(from) ?? []) {
        if (socket.route.to === to) socket.break();
      }
    }
  }

  #connect(a: Host, b: Host): { readonly from: SimulatedSocket; readonly to: SimulatedSocket } {
    const from = this.#socket(a, b.number);
    const to = this.#socket(b, a.number);
    from.peer = to;
    to.peer = from;
    return { from, to };
  }

  #socket({ number, process }: Host, to: number): SimulatedSocket {
    const socket = new SimulatedSocket(this.world, process, {
      to,
      delayMs: () => this.#arrivesInMs(number, to),
      bytesPerSecond: () => this.bytesPerSecond,
      carries: (bytes) =>
        this.#reaches(number, to) && (bytes <= PACKET_BYTES_MAX || !this.dropsLarge(number, to)),
    });
    const all = this.#sockets.get(number) ?? new Set();
    this.#sockets.set(number, all.add(socket));
    socket.once("close", () => all.delete(socket));
    return socket;
  }

  #reaches(from: number, to: number): boolean {
    return !this.isBlocked(from, to) && this.#hosts[to - 1]?.isPowered === true;
  }

  /** A lost packet is sent again, which adds a delay. */
  #arrivesInMs(from: number, to: number): number {
    const retryMs = chance(this.random, this.options.lossChance) ? RETRY_MS : 0;
    return this.delayMs(this.link(from, to)) + retryMs;
  }
}
