import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import type { ConnectionOptions } from "node:tls";
import { credentials } from "../../support/credentials.ts";
import type { Credentials } from "../../support/credentials.ts";
import {
  callHeaders,
  END_HEADERS,
  END_STREAM,
  FRAME,
  frame,
  headerBlock,
  number32,
  PREFACE,
} from "../../support/http2-frames.ts";

const FRAME_HEADER_BYTES = 9;
const ACK = 0x1;
const PING_BYTES = 8;
const SETTINGS_INITIAL_WINDOW = 4;

/** The client certificate of a connection: with all permissions, or with none. */
export type Identity = keyof Pick<Credentials, "root" | "nobody">;

interface LoadOptions {
  readonly as?: Identity;
  /** The local port. Default: any. */
  readonly localPort?: number;
}

/**
 * Opens a TLS connection. If the server rejects it, the connection is only closed, without an
 * exception.
 */
export async function openLoad(
  port: number,
  protocol: "h2" | "http/1.1",
  { as = "root", localPort }: LoadOptions = {},
): Promise<Socket> {
  const made = await credentials();
  const options: ConnectionOptions & { readonly localPort?: number } = {
    ...{ host: "127.0.0.1", port, ca: made.authority.cert, ...made[as] },
    ALPNProtocols: [protocol],
    ...(localPort === undefined ? undefined : { localPort }),
  };
  const socket = connectTls(options);
  socket.on("error", () => undefined);
  await new Promise<void>((resolve) => {
    socket.once("secureConnect", resolve).once("close", () => resolve());
  });
  return socket;
}

/** Resolves when the socket has accepted the bytes or is closed. Returns false if it is closed. */
export async function send(socket: Socket, bytes: Buffer): Promise<boolean> {
  if (socket.destroyed) return false;
  if (!socket.write(bytes)) {
    await new Promise<void>((resolve) => {
      const done = (): void => {
        socket.off("drain", done).off("close", done);
        resolve();
      };
      socket.on("drain", done).on("close", done);
    });
  }
  return !socket.destroyed;
}

/**
 * The number of calls or requests that are sent at once, before the regular client gets its turn.
 */
const BURST = 50;

/** Sends bytes repeatedly. Returns false if the server has closed the connection. */
export async function sendOften(
  socket: Socket,
  count: number,
  next: (index: number) => Buffer,
): Promise<boolean> {
  for (let sent = 0; sent < count; sent += BURST) {
    const burst = Array.from({ length: Math.min(BURST, count - sent) }, (_, at) => next(sent + at));
    if (!(await send(socket, Buffer.concat(burst)))) return false;
    await nextTurn();
  }
  return !socket.destroyed;
}

/**
 * 56 KB of metadata in 15 bytes per call (RFC 7541): the first call adds a field to the
 * connection's table, and each call references it fourteen times.
 */
const VALUE = "v".repeat(3_900);
const TIMES = 14;
const ADDED = headerBlock([["x", VALUE]]);
ADDED[0] = 0x40;
const NAMED = Buffer.alloc(TIMES, 0x80 | 62);

/**
 * An HTTP/2 connection that starts calls without reading the answers: its streams have a window of
 * 0.
 */
export class UnreadCalls {
  readonly socket: Socket;
  #answered = 0;
  #unparsed = Buffer.alloc(0);
  #onPingAnswered: (() => void) | undefined;

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
  }

  static async open(port: number, options?: LoadOptions): Promise<UnreadCalls> {
    const calls = new UnreadCalls(await openLoad(port, "h2", options));
    const noWindow = Buffer.concat([Buffer.from([0, SETTINGS_INITIAL_WINDOW]), number32(0)]);
    const opening = [Buffer.from(PREFACE), frame(FRAME.settings, 0, 0, noWindow)];
    await send(calls.socket, Buffer.concat(opening));
    return calls;
  }

  /**
   * Starts calls with one message each. Resolves when no further answers begin while `others` are
   * served, or when the server has closed the connection. With a window of 0, only the headers of
   * an answer arrive.
   */
  async begin(
    count: number,
    path: string,
    message: Uint8Array,
    others: () => Promise<void>,
    hasMetadata = false,
  ): Promise<void> {
    const body = Buffer.concat([Buffer.from([0]), number32(message.length), message]);
    const headers = callHeaders(path);
    await sendOften(this.socket, count, (index) => {
      const id = 2 * index + 1;
      const metadata = hasMetadata ? [...(index === 0 ? [ADDED] : []), NAMED] : [];
      const opening = frame(FRAME.headers, END_HEADERS, id, Buffer.concat([headers, ...metadata]));
      return Buffer.concat([opening, frame(FRAME.data, END_STREAM, id, body)]);
    });
    await this.#untilRead();
    for (let seen = -1; !this.socket.destroyed && seen < this.#answered;) {
      seen = this.#answered;
      await others();
    }
  }

  /** Resolves when the server has read all that was sent, or has closed the connection. */
  async #untilRead(): Promise<void> {
    if (this.socket.destroyed) return;
    await new Promise<void>((resolve) => {
      this.#onPingAnswered = resolve;
      this.socket.once("close", () => resolve());
      this.socket.write(frame(FRAME.ping, 0, 0, Buffer.alloc(PING_BYTES)));
    });
  }

  #receive(chunk: Buffer): void {
    let rest = Buffer.concat([this.#unparsed, chunk]);
    while (rest.length >= FRAME_HEADER_BYTES) {
      const end = FRAME_HEADER_BYTES + rest.readUIntBE(0, 3);
      if (rest.length < end) break;
      const [, , , type, flags] = rest;
      if (type === FRAME.headers || type === FRAME.reset) this.#answered += 1;
      if (type === FRAME.ping && flags === ACK) this.#onPingAnswered?.();
      // Pings must be answered; otherwise the server closes the connection for that reason.
      if (type === FRAME.ping && flags === 0) {
        this.socket.write(frame(FRAME.ping, ACK, 0, rest.subarray(FRAME_HEADER_BYTES, end)));
      }
      rest = rest.subarray(end);
    }
    this.#unparsed = rest;
  }
}
