import type { Input, OutgoingPacket, OutgoingStream, StreamReply } from "#cluster/gossip";

/** The network for gossip. All input goes to one listener. */
export interface GossipWire {
  /** Bytes of a packet that are not available for messages. */
  readonly packetOverheadBytes: number;
  start(onInput: (input: Input) => void): void;
  send(packet: OutgoingPacket): void;
  open(stream: OutgoingStream): void;
  reply(reply: StreamReply): void;
  close(): Promise<void>;
}

/** The gossip keys. `list` returns them in base64, with the primary (encryption) key first. */
export interface GossipKeys {
  readonly isEmpty: boolean;
  list(): readonly string[];
  /** `install`, `use` and `remove` throw a `ProglogError` if they cannot change the keys. */
  install(key: Uint8Array): void;
  use(key: Uint8Array): void;
  remove(key: Uint8Array): void;
}

/** Converts between text and the bytes of IP addresses. */
export interface Addresses {
  /** Resolves a host name or an IP address. Called again for each attempt. Rejects if no address is found. */
  resolve(host: string): Promise<readonly Uint8Array[]>;
  format(ip: Uint8Array): string;
}
