import { networkNamespaces, Network } from "../system/support/netns.ts";
import type { NetworkHost, Slowness } from "../system/support/netns.ts";
import { ProxiedLoopback } from "./proxied-loopback.ts";

/** A host, with the addresses on which its server listens and which it announces. */
export interface Host extends NetworkHost {
  readonly rpcPort: number;
  readonly gossipPort: number;
  readonly kafkaPort: number;
  /** The address of its RPC port for clients and other servers. */
  readonly rpcAddress: string;
}

/** The network between servers and clients, which can be cut. */
export interface Wires {
  readonly kind: "namespaces" | "proxies";
  readonly hosts: readonly Host[];
  /** Drops the packets that one host sends to another. */
  cut(from: number, to: number): void;
  /** Drops only the large ones of these packets, as a wrong MTU does. */
  dropLarge(from: number, to: number): void;
  slow(at: number, slowness: Slowness): void;
  heal(): void;
  close(): Promise<void>;
}

const RPC_PORT = 8400;
const GOSSIP_PORT = 8401;
const KAFKA_PORT = 9092;

/** Uses network namespaces if this process may create them; otherwise, or on request, proxies. */
export async function makeWires(count: number, kind?: Wires["kind"]): Promise<Wires> {
  if (kind === "proxies" || !networkNamespaces()) return ProxiedLoopback.open(count);
  const network = new Network(count);
  const hosts = network.hosts.map(({ address, under }) => ({
    address,
    under,
    rpcPort: RPC_PORT,
    gossipPort: GOSSIP_PORT,
    kafkaPort: KAFKA_PORT,
    rpcAddress: `${address}:${RPC_PORT}`,
  }));
  return {
    kind: "namespaces",
    hosts,
    cut: (from, to) => network.cut(from, to, "one"),
    dropLarge: (from, to) => network.dropLarge(from, to),
    slow: (at, slowness) => network.slow(at, slowness),
    heal: () => network.heal(),
    close: () => {
      network[Symbol.dispose]();
      return Promise.resolve();
    },
  };
}
