import { connect } from "node:net";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { assert, silentObserver, systemClock, systemRandom } from "#base";
import type { Clock, ConfigurationMember, Observer, Random } from "#base";
import { scheduledLookup } from "#threads";
import * as baseLimits from "../../../base/limits.ts";
import { PeerComplaints } from "./complaints.ts";
import { firstReached } from "./first-reached.ts";
import { PEER_PROTOCOL } from "./hello.ts";
import type { HelloResponse, PeerIdentity } from "./hello.ts";
import { PeerChannel } from "./channel.ts";
import { channelOf } from "./message.ts";
import type { Channel, LogWire, PeerMessage } from "./message.ts";
import { RaftCodec } from "./raft-codec.ts";

export interface PeerAddress {
  /** A host name or an IP address. Names are resolved for each connection. */
  readonly host: string;
  readonly port: number;
  /** An alternative host, which is tried with the same port if the server cannot be reached at `host`. */
  readonly otherHost?: string | undefined;
}

/**
 * Opens a connection to the server `name`. With TLS, verifies that the peer's certificate is valid for that server.
 * Rejects if `signal` is aborted.
 */
export type PeerDial = (
  address: PeerAddress,
  options: { readonly name: string; readonly signal: AbortSignal },
) => Promise<Duplex>;

export interface PeerLinkOptions {
  /** The current identity of this server. */
  readonly identity: () => PeerIdentity;
  /** The name of the log. */
  readonly log: string;
  readonly wire: LogWire;
  /** The current address of a server; called for each connection. */
  readonly resolve: (member: ConfigurationMember) => Promise<PeerAddress> | PeerAddress;
  /** Opens a connection to a peer. The default uses plain TCP, without TLS. */
  readonly dial?: PeerDial | undefined;
  /** Called when a message to `member` is dropped. The call may happen synchronously inside `send`. */
  readonly onUnreachable?: ((member: ConfigurationMember) => void) | undefined;
  /** Called when an open data connection has ended. Messages in flight may be lost. */
  readonly onEnded?: ((member: ConfigurationMember) => void) | undefined;
  /**
   * Called when a data connection closes after going silent while the control connection stayed responsive. With a
   * wrong MTU, a connection hangs at its first large packet. A slow disk cannot be the cause, because a pong needs no
   * disk I/O.
   */
  readonly onHung?: ((member: ConfigurationMember) => void) | undefined;
  /** Called with the peer's response to the hello: its identity, or the reason for a rejection. */
  readonly onResponse?:
    ((member: ConfigurationMember, response: HelloResponse) => void) | undefined;
  /** Returns why a peer that has accepted the hello must not get any messages; undefined if it may. */
  readonly rejects?: ((peer: PeerIdentity) => string | undefined) | undefined;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  readonly observer?: Observer | undefined;
}

/**
 * The two outgoing connections to a peer. The messages of a channel arrive in order, or not at all.
 */
export class PeerLink implements AsyncDisposable {
  readonly member: ConfigurationMember;
  readonly #codec: RaftCodec;
  readonly #channels: Readonly<Record<Channel, PeerChannel>>;

  /** If `member.replicaId` is 0, the link connects to the server `member.name` regardless of its replica id. */
  constructor(member: ConfigurationMember, options: PeerLinkOptions) {
    this.member = member;
    this.#codec = new RaftCodec(options.wire);
    const {
      identity,
      log,
      resolve,
      dial = dialPlain,
      onUnreachable,
      onEnded,
      onResponse,
    } = options;
    const { clock = systemClock, random = systemRandom, observer = silentObserver } = options;
    const complaints = new PeerComplaints(observer);
    const channelTo = (channel: Channel): PeerChannel => {
      /**
       * A host that accepted the last connection but did not complete the handshake. Another program may be listening
       * there, so the next attempt tries this host last.
       */
      let suspectHost: string | undefined;
      const reach = async (signal: AbortSignal): Promise<Duplex> => {
        const { host, port, otherHost } = await resolve(member);
        const dialHost = (each: string, ended: AbortSignal): Promise<Duplex> =>
          dial({ host: each, port }, { name: member.name, signal: ended });
        if (otherHost === undefined) return dialHost(host, signal);
        const hosts = host === suspectHost ? [otherHost, host] : [host, otherHost];
        const reached = await firstReached(hosts, dialHost, clock, signal);
        suspectHost = reached.host;
        return reached.socket;
      };
      return new PeerChannel({
        hello: () => ({
          protocolMin: PEER_PROTOCOL.min,
          protocolMax: PEER_PROTOCOL.max,
          channel,
          from: identity(),
          to: member,
          log,
        }),
        dial: reach,
        rejects: options.rejects,
        onResponse: (response) => {
          if (response.kind === "welcome") suspectHost = undefined;
          onResponse?.(member, response);
        },
        onUnreachable: () => onUnreachable?.(member),
        onEnded: (silentMs) => {
          if (channel !== "data") return;
          onEnded?.(member);
          if (this.#channels.control.hasOutlived(silentMs)) options.onHung?.(member);
        },
        clock,
        random,
        observer,
        complaints,
      });
    };
    this.#channels = { control: channelTo("control"), data: channelTo("data") };
  }

  /** Whether both connections are open. */
  get isOpen(): boolean {
    return this.#channels.control.isOpen && this.#channels.data.isOpen;
  }

  /**
   * Sends a message without blocking, on a best-effort basis. Calls `onLost` if the message is dropped before any of
   * its bytes were sent. Calls `onWritten` when it is passed to the socket. Both may run before `send` returns.
   */
  send(message: PeerMessage, onLost?: () => void, onWritten?: () => void): void {
    const frame = this.#codec.encode(message);
    assert(frame.bytes <= baseLimits.peerFrameBytesMax, "a message fits into a frame");
    const { parts, bytes } = frame;
    const isReply = message.kind === "reply";
    this.#channels[channelOf(message)].send({ parts, bytes, onLost, onWritten, isReply });
  }

  /** Connects immediately instead of waiting for the next attempt, because the peer has sent a message. */
  wake(): void {
    this.#channels.control.wake();
    this.#channels.data.wake();
  }

  /** Redials the connections that are not open, because the peer's address has changed. */
  redial(): void {
    this.#channels.control.redial();
    this.#channels.data.redial();
  }

  async close(): Promise<void> {
    await Promise.all([this.#channels.control.close(), this.#channels.data.close()]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Opens a TCP connection to a peer, without TLS. */
export function dialPlain(
  { host, port }: PeerAddress,
  { signal }: { readonly signal: AbortSignal },
): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port, noDelay: true, signal, lookup: scheduledLookup });
    socket.once("error", reject);
    socket.once("connect", () => {
      socket.off("error", reject);
      resolve(socket);
    });
  });
}
