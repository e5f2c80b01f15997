import { EventEmitter } from "node:events";
import { Bandwidth, type Process, type World } from "../world/index.ts";

/** The items that travel on a connection, in order. */
type Segment = Uint8Array | "end" | "reset";

/** The network from one end of a connection to the other. */
export interface Route {
  /** The machine of the other end. */
  readonly to: number;
  /** The delay of a segment that is sent now. */
  delayMs(): number;
  /** The current bandwidth. Each connection has its own, as if routers queued flows fairly. */
  bytesPerSecond(): number;
  /** Whether a segment of this size can arrive now. */
  carries(bytes: number): boolean;
}

/** The size of a connection's kernel buffer; further bytes wait in the process. */
const KERNEL_BYTES = 64 * 1024;
const HIGH_WATER_BYTES = 16 * 1024;
/** With a limited bandwidth, a write arrives in parts, so that its first messages do not wait for its last. */
const SLOW_SEGMENT_BYTES_MAX = 32 * 1024;
/** A segment that cannot arrive is sent again after this time; the pause then doubles. */
const RETRY_MS = 200;
const RETRY_MS_MAX = 3_000;

/**
 * One end of a simulated TCP connection, with the part of `Socket` that the links between replicas
 * use. Everything written at one moment is sent together at its end. The process receives data, and
 * the end of the connection, while it runs.
 */
export class SimulatedSocket extends EventEmitter {
  destroyed = false;
  writable = true;
  /** Never 0, so the caller does not cork the socket itself. */
  readonly writableCorked = 1;
  readonly route: Route;
  /** The other end. */
  peer: SimulatedSocket | undefined;
  readonly #world: World;
  readonly #process: Process;
  readonly #life: number;
  readonly #bandwidth: Bandwidth;
  #written: Uint8Array[] = [];
  #writtenBytes = 0;
  /**
   * Segments that the other end has not received yet; the first `#due` of them have arrived in
   * time.
   */
  readonly #sent: Segment[] = [];
  #sentBytes = 0;
  #due = 0;
  #lastArrivalMs = 0;
  #retryMs = 0;
  #received: Segment[] = [];
  #isPaused = false;
  #wasFull = false;

  constructor(world: World, process: Process, route: Route) {
    super();
    this.#world = world;
    this.#process = process;
    this.#life = process.life;
    this.#bandwidth = new Bandwidth(world);
    this.route = route;
  }

  get writableLength(): number {
    return this.#writtenBytes + Math.max(0, this.#sentBytes - KERNEL_BYTES);
  }

  get writableNeedDrain(): boolean {
    return this.writableLength > HIGH_WATER_BYTES;
  }

  cork(): void {
    // Everything written at one moment is sent together without it.
  }

  uncork(): void {
    // See `cork`.
  }

  write(bytes: Uint8Array): boolean {
    if (!this.writable) return false;
    // The caller may reuse its array.
    this.#written.push(bytes.slice());
    this.#writtenBytes += bytes.length;
    if (this.#written.length === 1) this.#world.after(0, () => this.#flush());
    this.#wasFull ||= this.writableNeedDrain;
    return !this.writableNeedDrain;
  }

  end(): void {
    if (!this.writable) return;
    this.#flush();
    this.writable = false;
    this.#send("end");
  }

  pause(): this {
    this.#isPaused = true;
    return this;
  }

  resume(): this {
    this.#isPaused = false;
    if (this.#received.length > 0) this.#soon(() => this.#emitReceived());
    return this;
  }

  destroy(error?: Error): this {
    if (this.destroyed) return this;
    this.#close(error);
    this.#send("end");
    return this;
  }

  /**
   * The process has ended: after a kill, the kernel resets the connection; after a power failure,
   * it is silent.
   */
  abandon(how: "kill" | "power"): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.writable = false;
    if (how === "kill") this.#send("reset");
  }

  /** The network breaks the connection; the other end is not informed. */
  break(): void {
    this.#run(() => {
      if (!this.destroyed) this.#close(new Error("ECONNRESET"));
    });
  }

  get #isGone(): boolean {
    return this.#process.life !== this.#life;
  }

  #run(action: () => void): void {
    this.#process.run(this.#life, action);
  }

  #flush(): void {
    const parts = this.#written;
    this.#written = [];
    this.#writtenBytes = 0;
    if (parts.length === 0 || this.destroyed || this.#isGone) return;
    const bytes = Buffer.concat(parts);
    const step = this.route.bytesPerSecond() === Infinity ? bytes.length : SLOW_SEGMENT_BYTES_MAX;
    for (let at = 0; at < bytes.length; at += step) this.#send(bytes.subarray(at, at + step));
  }

  #send(segment: Segment): void {
    const { nowMs } = this.#world;
    this.#bandwidth.bytesPerSecond = this.route.bytesPerSecond();
    const delayMs = this.#bandwidth.use(segment.length) + this.route.delayMs();
    this.#lastArrivalMs = Math.max(nowMs + delayMs, this.#lastArrivalMs);
    this.#sent.push(segment);
    this.#sentBytes += segment.length;
    this.#world.after(this.#lastArrivalMs - nowMs, () => {
      this.#due += 1;
      if (this.#retryMs === 0) this.#deliver();
    });
  }

  #deliver(): void {
    for (; this.#due > 0; this.#due--) {
      if (this.destroyed && this.peer?.destroyed === true) return;
      if (!this.route.carries((this.#sent[0] as Segment).length)) {
        this.#retryMs = Math.min(RETRY_MS_MAX, Math.max(RETRY_MS, 2 * this.#retryMs));
        this.#world.after(this.#retryMs, () => this.#deliver());
        return;
      }
      const segment = this.#sent.shift() as Segment;
      this.#sentBytes -= segment.length;
      this.peer?.arrive(segment);
      this.#drained();
    }
    this.#retryMs = 0;
  }

  #drained(): void {
    if (!this.#wasFull || this.writableNeedDrain) return;
    this.#wasFull = false;
    this.#run(() => {
      if (!this.destroyed) this.emit("drain");
    });
  }

  /** Receives a segment; the kernel resets a connection without a process. */
  arrive(segment: Segment): void {
    if (!this.destroyed && !this.#isGone) this.#run(() => this.#take(segment));
    else if (segment !== "reset") this.#send("reset");
  }

  #take(segment: Segment): void {
    if (this.destroyed) return;
    if (segment === "reset") {
      this.#close(new Error("ECONNRESET"));
    } else {
      this.#received.push(segment);
      if (this.#received.length === 1) this.#emitReceived();
    }
  }

  #emitReceived(): void {
    while (!this.#isPaused && !this.destroyed) {
      const segment = this.#received.shift();
      if (segment === undefined) return;
      if (segment === "end") this.emit("end");
      else this.emit("data", segment);
    }
  }

  #close(error: Error | undefined): void {
    this.destroyed = true;
    this.writable = false;
    this.#written = [];
    this.#writtenBytes = 0;
    this.#received = [];
    this.#soon(() => {
      // Before its first use, the socket has no listener; its user then finds that it is destroyed.
      if (error !== undefined && this.listenerCount("error") > 0) this.emit("error", error);
      this.emit("close");
    });
  }

  #soon(action: () => void): void {
    this.#world.after(0, () => this.#run(action));
  }
}
