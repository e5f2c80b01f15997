import type { IncomingQuery, Member } from "#cluster/gossip";
import type { Encodable, Fields } from "../gossip/msgpack.ts";
import { memberFields } from "../gossip/serf.ts";
import type { IpcLog } from "./log.ts";
import type { IpcMembership } from "./port.ts";

/** The functions of a connection that commands use. */
export interface IpcSession {
  readonly membership: IpcMembership;
  readonly log: IpcLog;
  /** Aborted when the connection is closed. */
  readonly signal: AbortSignal;
  /** Queries that were sent to this client and can be answered, by their id. */
  readonly queries: Map<number, IncomingQuery>;
  /** Resolves when this server has left the gossip. */
  leave(): Promise<void>;
  /** Sends an answer: a header, and optionally a body. */
  send(seq: number, body?: Encodable, error?: string): void;
  /** Sends a record of a stream. It is dropped if the client reads too slowly. */
  sendRecord(seq: number, record: Encodable): void;
  /**
   * Registers a stream; `stop` is called when it is stopped or the connection is closed. Throws if
   * there are too many.
   */
  addStream(seq: number, stop: () => void): void;
  stopStream(seq: number): void;
}

export interface IpcCommand {
  /** Whether a body follows the header of the request. */
  readonly hasBody: boolean;
  /**
   * Whether a body follows the header of the answer, even if it is an error, because clients wait
   * for it.
   */
  readonly answersBody: boolean;
  /** Runs the command and sends its answer. Thrown errors are sent as the answer. */
  readonly run: (session: IpcSession, seq: number, body: Fields) => Promise<void> | void;
}

/** A member in the format of the tools. */
export function shownMember(member: Member): Encodable {
  return memberFields(member, member.status);
}
