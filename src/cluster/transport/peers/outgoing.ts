import type { Duplex } from "node:stream";
import { ProglogError } from "#base";
import type { Clock } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { PeerFrameReader } from "./frame.ts";
import type { Frame } from "./frame.ts";
import { decodeHelloResponse, encodeHello } from "./hello.ts";
import type { Hello, HelloResponse } from "./hello.ts";
import { isPing, pingFrame } from "./raft-codec.ts";

export interface OutgoingDeps {
  readonly socket: Duplex;
  readonly hello: Hello;
  readonly clock: Clock;
  readonly onResponse: (response: HelloResponse) => void;
  /** Called when the connection accepts frames again. */
  readonly onDrain: () => void;
  /** Called once, when the connection has closed. `reason` is meant for a log message. */
  readonly onEnd: (reason: string) => void;
}

/**
 * A connection that this server opened to send messages to a peer. After the handshake, the peer sends back only pongs.
 * The pongs are needed to detect a dead connection, which would otherwise look open for up to 15 minutes.
 */
export class OutgoingConnection {
  readonly #deps: OutgoingDeps;
  readonly #reader = new PeerFrameReader(baseLimits.peerHelloBytesMax);
  #hasResponse = false;
  #pingsOutstanding = 0;
  #cancelTimer: () => void;
  #reason: string | undefined;

  constructor(deps: OutgoingDeps) {
    this.#deps = deps;
    const { socket, hello, clock } = deps;
    this.#cancelTimer = clock.after(baseLimits.handshakeTimeoutMs, () =>
      this.cut("no handshake response within the time limit"),
    );
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    socket.on("drain", () => deps.onDrain());
    socket.on("error", (error) => this.cut(error.message));
    socket.on("end", () => this.cut("closed by the peer"));
    socket.on("close", () => {
      this.#cancelTimer();
      deps.onEnd(this.#reason ?? "closed");
    });
    this.write(encodeHello(hello));
  }

  /** Whether a frame can be written without exceeding the socket's buffer. */
  get isWritable(): boolean {
    const { socket } = this.#deps;
    return socket.writable && !socket.writableNeedDrain;
  }

  /** The bytes in the socket's buffer that the kernel has not accepted yet. */
  get waitingBytes(): number {
    return this.#deps.socket.writableLength;
  }

  /** The number of pings sent since the last pong. One of them may still be in flight. */
  get pingsOutstanding(): number {
    return this.#pingsOutstanding;
  }

  /** Writes a frame. Corks the socket, so that frames from the same event loop turn are combined into one write. */
  write({ parts }: Frame): void {
    const { socket } = this.#deps;
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    for (const part of parts) socket.write(part);
  }

  cut(reason: string): void {
    this.#reason ??= reason;
    this.#deps.socket.destroy();
  }

  #read(chunk: Buffer): void {
    if (this.#reason !== undefined) return;
    try {
      for (const body of this.#reader.read(chunk)) this.#take(body);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      this.cut(error.message);
    }
  }

  #take(body: Uint8Array): void {
    if (this.#hasResponse) {
      if (!isPing(body, "pong")) {
        throw new ProglogError("UNAVAILABLE", "the peer sent an unexpected message");
      }
      this.#pingsOutstanding = 0;
      return;
    }
    this.#hasResponse = true;
    const response = decodeHelloResponse(body);
    this.#cancelTimer();
    this.#deps.onResponse(response);
    if (response.kind === "refused") this.cut(`rejected (${response.rejection}): ${response.text}`);
    else this.#ping();
  }

  /**
   * Counts unanswered pings instead of time, so that a pause of this process is not mistaken for a
   * silent peer.
   */
  #ping(): void {
    this.#cancelTimer = this.#deps.clock.after(limits.peerPingIntervalMs, () => {
      if (this.#pingsOutstanding >= limits.peerPingsMissedMax) {
        this.cut("no response to pings");
        return;
      }
      this.#pingsOutstanding += 1;
      this.write(pingFrame("ping"));
      this.#ping();
    });
  }
}
