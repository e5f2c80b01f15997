import { EventEmitter } from "node:events";

/** The server's end of a client's connection: what `KafkaConnection` uses of a socket. */
export class ServerSocket extends EventEmitter {
  readonly remoteAddress = "client";
  readonly remotePort: number;
  readonly writableLength = 0;
  destroyed = false;
  #corked: Buffer[] | undefined;
  readonly #send: (bytes: Buffer | undefined) => void;

  /** `send` gets each answer, and undefined when the server closes the connection. */
  constructor(remotePort: number, send: (bytes: Buffer | undefined) => void) {
    super();
    this.remotePort = remotePort;
    this.#send = send;
  }

  get writable(): boolean {
    return !this.destroyed;
  }

  write(bytes: Buffer, onSent?: () => void): void {
    if (this.#corked === undefined) this.#send(Buffer.from(bytes));
    else this.#corked.push(bytes);
    if (onSent !== undefined) process.nextTick(onSent);
  }

  cork(): void {
    this.#corked = [];
  }

  uncork(): void {
    this.#send(Buffer.concat(this.#corked ?? []));
    this.#corked = undefined;
  }

  end(): void {
    this.destroy();
  }

  destroy(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#send(undefined);
    process.nextTick(() => this.emit("close"));
  }

  isPaused(): boolean {
    return false;
  }

  // A client has one small request in flight, and no connection is idle for minutes.
  readonly pause: () => void = ignore;
  readonly setTimeout: () => void = ignore;
}

function ignore(): undefined {
  return undefined;
}
