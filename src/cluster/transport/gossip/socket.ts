import { createSocket } from "node:dgram";
import type { RemoteInfo, Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import type { AddressInfo, Server } from "node:net";
import { labelsBy, ProglogError, silentObserver, systemClock } from "#base";
import type { Clock, Observer } from "#base";
import type { Address, Input, OutgoingPacket, OutgoingStream, StreamReply } from "#cluster/gossip";
import {
  bindError,
  formatIp,
  isLoopbackIp,
  isMapped,
  parseIp,
  resolveHost,
} from "../port/address.ts";
import { Complaints } from "./complaints.ts";
import { Keyring } from "./keyring.ts";
import { nameOfType } from "./message.ts";
import { decodePacket, encodePacket, packetOverhead } from "./packet.ts";
import { GossipDialer, GossipServer } from "./tcp.ts";

export interface GossipSocketOptions {
  /** A host name or an address to listen on. */
  readonly host: string;
  /** 0 for a port that is free for UDP and TCP. */
  readonly port: number;
  /** If undefined or empty, messages are not encrypted, which is allowed only on loopback. */
  readonly keyring?: Keyring | undefined;
  readonly observer?: Observer | undefined;
  readonly clock?: Clock | undefined;
}

const KIND = labelsBy("kind");
/** The number of attempts to find a port that is free for UDP and TCP. */
const FREE_PORT_ATTEMPTS = 20;

/**
 * The gossip port. It uses UDP for gossip packets, and TCP to exchange the full membership state. It encodes and
 * encrypts messages, and counts them in metrics.
 */
export class GossipSocket implements AsyncDisposable {
  readonly keyring: Keyring;
  /** The listening address. */
  readonly address: Address;
  readonly #udp: UdpSocket;
  readonly #tcp: Server;
  readonly #server: GossipServer;
  readonly #dialer: GossipDialer;
  readonly #observer: Observer;
  readonly #complaints: Complaints;
  #onInput: ((input: Input) => void) | undefined;
  #closed = false;

  /**
   * Binds both sockets. Throws `ADDRESS_IN_USE`, or `CONFIGURATION` if the address is not
   * available, or is not loopback and there is no key.
   */
  static async open(options: GossipSocketOptions): Promise<GossipSocket> {
    const keyring = options.keyring ?? new Keyring([]);
    const ip = await addressOfHost(options.host);
    if (keyring.isEmpty && !isLoopbackIp(ip)) {
      const sentence = `gossip on ${options.host} is not encrypted: a key is required on non-loopback addresses`;
      throw new ProglogError("CONFIGURATION", sentence);
    }
    return new GossipSocket(await bindBoth(ip, options.port), keyring, options);
  }

  private constructor({ udp, tcp, ip }: Bound, keyring: Keyring, options: GossipSocketOptions) {
    const clock = options.clock ?? systemClock;
    this.keyring = keyring;
    this.#udp = udp;
    this.#tcp = tcp;
    this.address = { ip, port: udp.address().port };
    this.#observer = options.observer ?? silentObserver;
    this.#complaints = new Complaints(this.#observer, clock);
    const parts = { keyring, clock, observer: this.#observer, complaints: this.#complaints };
    const onInput = (input: Input): void => {
      if (this.#onInput !== undefined) this.#onInput(input);
      // `start` has not been called yet. Close the stream, so that a joining member fails fast instead of timing out.
      else if (input.kind === "stream") this.reply({ stream: input.stream, message: undefined });
    };
    this.#server = new GossipServer({ ...parts, onInput });
    this.#dialer = new GossipDialer({ ...parts, onInput });
    this.#complaints.expect(["undecryptable", "message", "stream"]);
    for (const kind of ["ping", "ack"]) {
      this.#observer.count("gossip_messages_received_total", 0, KIND(kind));
      this.#observer.count("gossip_messages_sent_total", 0, KIND(kind));
    }
    udp.on("message", (packet, from) => this.#receive(packet, from));
    tcp.on("connection", (socket) => this.#server.accept(socket));
    const failed = ({ message }: Error): void =>
      this.#complaints.add("gossip.socket-failed", "socket", undefined, message);
    udp.on("error", failed);
    tcp.on("error", failed);
  }

  /** The bytes that the checksum and encryption add to a packet. */
  get packetOverheadBytes(): number {
    return packetOverhead(this.keyring);
  }

  /** Starts delivering received messages to `onInput`. Messages that arrived earlier were dropped. */
  start(onInput: (input: Input) => void): void {
    this.#onInput = onInput;
  }

  /** Sends a UDP packet. The caller is not notified of delivery or failure. */
  send(packet: OutgoingPacket): void {
    if (this.#closed) return;
    const host = this.#hostOf(packet.to.ip);
    if (host === undefined || packet.to.port === 0) {
      this.#observer.count("gossip_unsendable_total");
      return;
    }
    const bytes = encodePacket(packet, this.keyring);
    for (const part of packet.parts) {
      this.#observer.count("gossip_messages_sent_total", 1, KIND(nameOfType(part[0])));
    }
    this.#observer.count("gossip_packets_sent_total");
    this.#observer.count("gossip_sent_bytes_total", bytes.length);
    this.#udp.send(bytes, packet.to.port, host, (error) => {
      if (error !== null) this.#observer.count("gossip_unsendable_total");
    });
  }

  /** Sends a message over TCP. The reply or the failure is passed to `onInput`, exactly once. */
  open(stream: OutgoingStream): void {
    this.#dialer.open(stream);
  }

  /** Replies on a stream that a peer opened. */
  reply(reply: StreamReply): void {
    this.#server.reply(reply);
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#onInput = undefined;
    this.#dialer.close();
    this.#server.close();
    const closed = [once(this.#udp, "close"), once(this.#tcp, "close")];
    this.#udp.close();
    this.#tcp.close();
    await Promise.all(closed);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #receive(packet: Buffer, from: RemoteInfo): void {
    this.#observer.count("gossip_packets_received_total");
    this.#observer.count("gossip_received_bytes_total", packet.length);
    const { messages, rejected } = decodePacket(packet, this.keyring);
    for (const reason of rejected) {
      this.#complaints.add("gossip.packet-dropped", reason, from.address);
    }
    for (const { kind } of messages) {
      this.#observer.count("gossip_messages_received_total", 1, KIND(kind));
    }
    const ip = parseIp(from.address);
    if (ip === undefined || messages.length === 0) return;
    this.#onInput?.({ kind: "packet", from: { ip, port: from.port }, messages });
  }

  /**
   * Formats a destination IP for this socket's address family. Returns undefined if the socket is IPv4 and the
   * destination is IPv6.
   */
  #hostOf(ip: Uint8Array): string | undefined {
    const isFour = ip.length === 4 || isMapped(ip);
    if (this.address.ip.length === 4) return isFour ? formatIp(ip) : undefined;
    return isFour ? `::ffff:${formatIp(ip)}` : formatIp(ip);
  }
}

/** Resolves a host to its first address. Throws `CONFIGURATION`. */
async function addressOfHost(host: string): Promise<Uint8Array> {
  try {
    const [ip] = await resolveHost(host);
    if (ip !== undefined) return ip;
    throw new Error("it has no IP address");
  } catch (cause) {
    throw new ProglogError("CONFIGURATION", `${host} cannot be resolved`, { cause });
  }
}

interface Bound {
  readonly udp: UdpSocket;
  readonly tcp: Server;
  readonly ip: Uint8Array;
}

async function bindBoth(ip: Uint8Array, port: number): Promise<Bound> {
  for (let attempt = 1; ; attempt++) {
    let udp: UdpSocket | undefined;
    let tcp: Server | undefined;
    try {
      // Alternate between letting TCP and UDP pick the ephemeral port. Windows reserves hundreds of adjacent ports for
      // one protocol (`EACCES`), and assigns the other protocol's ports sequentially. If the same protocol always
      // picked, every attempt could fall within the reserved range.
      if (attempt % 2 === 0) udp = await bindUdp(ip, 0);
      tcp = await listen(ip, udp?.address().port ?? port);
      udp ??= await bindUdp(ip, (tcp.address() as AddressInfo).port);
      return { udp, tcp, ip };
    } catch (error) {
      const chosen = udp ?? tcp;
      chosen?.close();
      if (port !== 0 || chosen === undefined || attempt >= FREE_PORT_ATTEMPTS) throw error;
    }
  }
}

async function bindUdp(ip: Uint8Array, port: number): Promise<UdpSocket> {
  const udp = createSocket({ type: ip.length === 4 ? "udp4" : "udp6", recvBufferSize: 2 ** 20 });
  udp.bind({ address: formatIp(ip), port, exclusive: true });
  try {
    await once(udp, "listening");
    return udp;
  } catch (cause) {
    udp.close();
    throw bindError(formatIp(ip), port, cause, "gossip");
  }
}

async function listen(ip: Uint8Array, port: number): Promise<Server> {
  const server = createServer({ allowHalfOpen: true });
  server.listen({ host: formatIp(ip), port, exclusive: true });
  try {
    await once(server, "listening");
    return server;
  } catch (cause) {
    throw bindError(formatIp(ip), port, cause, "gossip");
  }
}
