import type { Socket } from "node:net";
import { type Clock, invalid, ProglogError } from "#base";
import type { IncomingQuery, Member } from "#cluster/gossip";
import { encodeValue } from "../gossip/msgpack.ts";
import type { Encodable, StructFields } from "../gossip/msgpack.ts";
import { memberFields } from "../gossip/serf.ts";
import * as limits from "../limits.ts";
import type { IpcLog } from "./log.ts";
import type { IpcMembership } from "./membership.ts";

/** The dependencies that the server passes to each connection. */
export interface IpcDeps {
  readonly membership: IpcMembership;
  readonly log: IpcLog;
  readonly leave: () => Promise<void>;
  readonly authKey: string;
  readonly clock: Clock;
}

/** A command's interface to its connection, for sending responses and managing streams. */
export class IpcSession {
  readonly membership: IpcMembership;
  readonly log: IpcLog;
  /** Resolves when this server has left the gossip. */
  readonly leave: () => Promise<void>;
  /** Aborted when the connection is closed. */
  readonly signal: AbortSignal;
  /** The queries that were delivered to this client and await its response, by id. */
  readonly queries: Map<number, IncomingQuery> = new Map();
  readonly #socket: Socket;
  /** Running streams, by the sequence number of their request. */
  readonly #streams = new Map<number, () => void>();

  constructor(socket: Socket, deps: IpcDeps) {
    const ended = new AbortController();
    this.membership = deps.membership;
    this.log = deps.log;
    this.leave = deps.leave;
    this.signal = ended.signal;
    this.#socket = socket;
    socket.on("close", () => {
      ended.abort();
      for (const seq of this.#streams.keys()) this.stopStream(seq);
    });
  }

  /** Sends a response: a header, and optionally a body. */
  send(seq: number, body?: Encodable, error = ""): void {
    if (this.#socket.destroyed) return;
    this.#socket.write(encodeValue({ Error: error, Seq: seq }));
    if (body !== undefined) this.#socket.write(encodeValue(body));
  }

  /** Sends a record of a stream. It is dropped if the client reads too slowly. */
  sendRecord(seq: number, record: Encodable): void {
    const isFull = this.#socket.writableLength > limits.ipcBufferBytesMax;
    if (isFull) this.log.count("ipc_records_dropped_total");
    else this.send(seq, record);
  }

  /**
   * Registers a stream. `stop` is called when the stream is stopped or the connection closes. Throws if the connection
   * already has the maximum number of streams.
   */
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
}

export interface IpcCommand {
  /** Whether a body follows the header of the request. */
  readonly hasBody: boolean;
  /**
   * Whether a body follows the response header. If true, error responses need a body too, because clients always wait
   * for one.
   */
  readonly hasResponseBody: boolean;
  /** Runs the command and sends its response. A thrown error becomes the response. */
  readonly run: (session: IpcSession, seq: number, body: StructFields) => Promise<void> | void;
}

/** A member in the format that Serf's CLI expects. */
export function shownMember(member: Member): Encodable {
  return memberFields(member, member.status);
}
