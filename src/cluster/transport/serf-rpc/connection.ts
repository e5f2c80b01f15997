import { createHash, timingSafeEqual } from "node:crypto";
import type { Socket } from "node:net";
import { invalid, ProglogError } from "#base";
import type { Clock } from "#base";
import type { IncomingQuery } from "#cluster/gossip";
import { encodeValue, Fields, MsgpackReader } from "../gossip/msgpack.ts";
import type { Encodable } from "../gossip/msgpack.ts";
import * as limits from "../limits.ts";
import { COMMANDS } from "./commands.ts";
import type { IpcLog } from "./log.ts";
import type { IpcMembership } from "./port.ts";
import type { IpcSession } from "./session.ts";

export interface IpcDeps {
  readonly membership: IpcMembership;
  readonly log: IpcLog;
  readonly leave: () => Promise<void>;
  readonly authKey: string;
  readonly clock: Clock;
}

const VERSION_MAX = 1;

/**
 * A tool's connection. Requests are handled one after another; records of streams are sent between
 * the answers.
 */
export class IpcConnection implements IpcSession {
  readonly queries: Map<number, IncomingQuery> = new Map<number, IncomingQuery>();
  readonly #socket: Socket;
  readonly #deps: IpcDeps;
  readonly #ended = new AbortController();
  /** Running streams, by the sequence number of their request. */
  readonly #streams = new Map<number, () => void>();
  #bytes: Buffer = Buffer.alloc(0);
  #isGreeted = false;
  #isTrusted: boolean;
  #isBusy = false;
  #isClosing = false;

  constructor(socket: Socket, deps: IpcDeps) {
    this.#socket = socket;
    this.#deps = deps;
    this.#isTrusted = deps.authKey === "";
  }

  get membership(): IpcMembership {
    return this.#deps.membership;
  }

  get log(): IpcLog {
    return this.#deps.log;
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  start(): void {
    const socket = this.#socket;
    socket.setNoDelay(true);
    const forget = this.#deps.clock.after(limits.handshakeTimeoutMs, () => {
      if (!this.#isGreeted || !this.#isTrusted) socket.destroy();
    });
    socket.on("close", forget);
    socket.on("data", (chunk) => {
      this.#bytes = Buffer.concat([this.#bytes, chunk]);
      if (this.#bytes.length > limits.ipcRequestBytesMax) socket.destroy();
      else if (!this.#isBusy) void this.#takeAll();
    });
    socket.on("close", () => {
      this.#ended.abort();
      for (const stop of this.#streams.values()) stop();
      this.#streams.clear();
    });
  }

  /** Closes the connection. A running request gets a short time to finish. */
  close(): void {
    this.#isClosing = true;
    const socket = this.#socket;
    if (!this.#isBusy) {
      socket.destroy();
      return;
    }
    const forget = this.#deps.clock.after(limits.ipcLastAnswerMs, () => socket.destroy());
    socket.on("close", forget);
  }

  leave(): Promise<void> {
    return this.#deps.leave();
  }

  send(seq: number, body?: Encodable, error = ""): void {
    if (this.#socket.destroyed) return;
    this.#socket.write(encodeValue({ Error: error, Seq: seq }));
    if (body !== undefined) this.#socket.write(encodeValue(body));
  }

  sendRecord(seq: number, record: Encodable): void {
    const isFull = this.#socket.writableLength > limits.ipcBufferBytesMax;
    if (isFull) this.log.count("ipc_records_dropped_total");
    else this.send(seq, record);
  }

  addStream(seq: number, stop: () => void): void {
    if (this.#streams.has(seq)) throw invalid("Stream with given sequence exists");
    if (this.#streams.size >= limits.ipcStreamsMax) {
      throw new ProglogError("RESOURCE_EXHAUSTED", "too many streams on this connection");
    }
    this.#streams.set(seq, stop);
  }

  stopStream(seq: number): void {
    this.#streams.get(seq)?.();
    this.#streams.delete(seq);
  }

  /** Handles requests one after another, because an answer may take time. */
  async #takeAll(): Promise<void> {
    this.#isBusy = true;
    while (!this.#socket.destroyed && !this.#isClosing && (await this.#takeOne())) {
      await this.#drained();
    }
    this.#isBusy = false;
    if (this.#isClosing) this.#socket.destroySoon();
  }

  /** Waits until the client has read the answers, so that the output buffer stays small. */
  async #drained(): Promise<void> {
    const socket = this.#socket;
    if (socket.writableLength <= limits.ipcBufferBytesMax || socket.destroyed) return;
    await new Promise<void>((resolve) => {
      const done = (): void => {
        socket.off("drain", done);
        socket.off("close", done);
        resolve();
      };
      socket.on("drain", done);
      socket.on("close", done);
    });
  }

  /** Returns false if the next request is incomplete. */
  async #takeOne(): Promise<boolean> {
    const reader = new MsgpackReader(this.#bytes);
    const head = new Fields(reader.value());
    const name = head.text("Command");
    const seq = head.uint("Seq");
    const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
    const hasBody = name === "handshake" || name === "auth" || command?.hasBody === true;
    const body = reader.state === "ok" && hasBody ? new Fields(reader.value()) : NO_BODY;
    if (reader.state === "more") return false;
    if (reader.state === "bad" || !head.isValid() || !body.isValid()) {
      this.#socket.destroy();
      return false;
    }
    this.#bytes = this.#bytes.subarray(reader.at);
    try {
      if (name === "handshake") this.#greet(seq, body);
      else if (!this.#isGreeted) this.send(seq, undefined, "Handshake required");
      else if (name === "auth") this.#authenticate(seq, body);
      else if (!this.#isTrusted) this.send(seq, undefined, "Authentication required");
      else if (command === undefined) this.send(seq, undefined, "Unsupported command");
      else await command.run(this, seq, body);
    } catch (error) {
      const body = command?.answersBody === true ? {} : undefined;
      this.send(seq, body, ProglogError.from(error).message);
    }
    return true;
  }

  #greet(seq: number, body: Fields): void {
    const version = body.uint("Version");
    if (version > VERSION_MAX) this.send(seq, undefined, "Unsupported IPC version");
    else if (this.#isGreeted) this.send(seq, undefined, "Handshake already performed");
    else {
      this.#isGreeted = true;
      this.send(seq);
    }
  }

  #authenticate(seq: number, body: Fields): void {
    const { authKey, log } = this.#deps;
    if (authKey === "" || isSame(body.text("AuthKey"), authKey)) {
      this.#isTrusted = true;
      this.send(seq);
      return;
    }
    log.count("ipc_authentications_failed_total");
    this.send(seq, undefined, "Invalid authentication token");
  }
}

/** Compares in constant time, so that the duration reveals nothing about the token. */
function isSame(one: string, other: string): boolean {
  const [a, b] = [one, other].map((text) => createHash("sha256").update(text).digest());
  return a !== undefined && b !== undefined && timingSafeEqual(a, b);
}

const NO_BODY = new Fields(new Map());
