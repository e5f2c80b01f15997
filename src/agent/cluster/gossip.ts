import { networkInterfaces } from "node:os";
import * as path from "node:path";
import { Deferred, foregroundClock, formatAddress, ProglogError, systemClock, within } from "#base";
import type { Observer } from "#base";
import type { Address, Profile, Tags } from "#cluster/gossip";
import { fileSnapshot, Membership, readSnapshot } from "#cluster/membership";
import type { GossipWire, SnapshotStore } from "#cluster/membership";
import {
  compileExpression,
  formatIp,
  GossipSocket,
  IpcLog,
  IpcServer,
  resolveHost,
  serfCodec,
} from "#cluster/transport";
import type { IpcServerOptions } from "#cluster/transport";
import { explainTakenAddress } from "../config/settings.ts";
import type { AgentConfig } from "../config/settings.ts";
import { isLoopback, parseAddress } from "../config/values.ts";
import * as limits from "../limits.ts";
import { GossipKeyring } from "./gossip-keys.ts";
import { REPLICA_ROLE, TAG } from "./gossip-tags.ts";
import type { ClientAddresses } from "./gossip-tags.ts";

/** What gossip tells other servers about this one. */
export interface ServerFacts extends ClientAddresses {
  readonly name: string;
  readonly replicaId: number;
  readonly rpcAddress: string;
  readonly httpAddress: string;
}

export interface AgentGossipOptions {
  readonly observer: Observer;
  /** Called if another server has the same name, and most members recognise the other server. */
  readonly onConflictLost: (error: ProglogError) => void;
  /** Called if an operator makes this server leave (`serf leave`). The server must be closed then. */
  readonly onLeaveAsked: () => void;
  /** While this returns true, the snapshot in the data directory is not replaced. */
  readonly keepsSnapshot: () => boolean;
  readonly profile: Profile | undefined;
}

/** This server's running gossip service, including the optional RPC port for the Serf CLI. */
export interface AgentGossip {
  readonly membership: Membership;
  /** The address for gossip: `host:port`. */
  readonly address: string;
  /** Resolves when each seed has been tried once, with or without success. */
  readonly firstJoin: Promise<void>;
  /** Leaves gossip, unless `leaves` is false, then closes the ports. */
  close(leaves?: boolean): Promise<void>;
}

/** Rejects with `ADDRESS_IN_USE`, or `CONFIGURATION` if an address or a key cannot be used. */
export async function startGossip(
  config: AgentConfig,
  facts: ServerFacts,
  options: AgentGossipOptions,
): Promise<AgentGossip> {
  const log = new IpcLog(options.observer, systemClock);
  const kept = path.join(config.dataDir, "gossip.keyring");
  const keys = new GossipKeyring(kept, config.gossipKey, log);
  const socket = await explainTakenAddress("bindAddr", openSocket(config, keys, log));
  let started: Membership | undefined;
  try {
    const { name } = facts;
    const file = snapshotIn(config.dataDir);
    const membership = await Membership.start({
      name,
      address: await advertised(config, socket.address),
      tags: tagsOf(config, facts),
      wire: socket satisfies GossipWire,
      keys,
      codec: serfCodec,
      compileExpression,
      addresses: { resolve: resolveHost, format: formatIp },
      snapshot: {
        read: () => file.read(),
        write: (text) => (options.keepsSnapshot() ? Promise.resolve() : file.write(text)),
      },
      observer: log,
      profile: options.profile,
      onConflictLost: options.onConflictLost,
    });
    started = membership;
    const firstJoin = lookForOthers(membership, config.startJoinAddrs);
    const { ip, port } = socket.address;
    const left = new Deferred<void>();
    const leave = (): Promise<void> => {
      options.onLeaveAsked();
      return left.promise;
    };
    const ipc = await listenForTools(config, { membership, leave, log });
    return {
      membership,
      address: formatAddress(formatIp(ip), port),
      firstJoin,
      async close(leaves = true) {
        if (leaves) await leaveOthers(membership);
        // A Serf tool may be waiting for the leave to complete, so resolve it before closing the Serf RPC port.
        left.resolve();
        await ipc?.close();
        await membership.close();
      },
    };
  } catch (error) {
    await started?.close();
    await socket.close();
    throw error;
  }
}

/**
 * Leaves gossip gracefully, so that the other servers do not treat this one as crashed, and it can rejoin at another
 * address.
 */
async function leaveOthers(membership: Membership): Promise<void> {
  const hasOthers = membership
    .members()
    .some(({ name, status }) => name !== membership.name && status === "alive");
  if (hasOthers) await within(foregroundClock, limits.leaveTimeoutMs, membership.leave());
}

function snapshotIn(dataDir: string): SnapshotStore {
  return fileSnapshot(path.join(dataDir, "gossip.snapshot"));
}

/** Whether this server knew of other servers in its previous run. */
export async function hadOthers(dataDir: string, name: string): Promise<boolean> {
  const text = await snapshotIn(dataDir).read();
  return text !== undefined && (readSnapshot(text, name)?.addresses.length ?? 0) > 0;
}

/**
 * Joins the gossip network through the seed addresses. Resolves once each seed has been tried. Further attempts
 * continue in the background.
 */
async function lookForOthers(membership: Membership, seeds: readonly string[]): Promise<void> {
  if (seeds.length > 0) {
    await membership.joinOnce(seeds).catch((error: unknown) => {
      if (!(error instanceof ProglogError)) throw error;
    });
  }
  void membership.keepJoined(seeds);
}

/**
 * Opens the gossip socket. Without a gossip key, traffic is unencrypted, so the socket binds to loopback even if the
 * server's other ports are open to the network.
 */
async function openSocket(
  config: AgentConfig,
  { keyring }: GossipKeyring,
  observer: Observer,
): Promise<GossipSocket> {
  const { host, port } = parseAddress(config.bindAddr) ?? { host: "127.0.0.1", port: 0 };
  const isNarrowed = keyring.isEmpty && !isLoopback(host);
  if (isNarrowed) {
    observer.log("warn", "gossip.on-loopback", {
      reason:
        "without --gossip-key, gossip is not encrypted, and only servers on this machine can join",
    });
  }
  const boundHost = isNarrowed ? (host.includes(":") ? "::1" : "127.0.0.1") : host;
  return GossipSocket.open({ host: boundHost, port, keyring, observer });
}

/**
 * The gossip address to advertise. In order of preference: the configured address, the bound address, or the address of
 * a network interface.
 */
async function advertised(config: AgentConfig, bound: Address): Promise<Address> {
  const said = parseAddress(config.advertiseGossipAddr);
  if (said !== undefined) {
    const [ip] = await resolveHost(said.host).catch(() => []);
    if (ip !== undefined) return { ip, port: said.port };
    const sentence = `--advertise-gossip-addr ${config.advertiseGossipAddr}: the host name cannot be resolved`;
    throw new ProglogError("CONFIGURATION", sentence);
  }
  if (bound.ip.some((byte) => byte !== 0)) return bound;
  const family = bound.ip.length === 4 ? "IPv4" : "IPv6";
  const own = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter((address) => !address.internal && !address.address.startsWith("fe80"));
  const found = own.find((address) => address.family === family) ?? own[0];
  const [ip] = found === undefined ? [] : await resolveHost(found.address);
  if (ip !== undefined) return { ip, port: bound.port };
  const sentence =
    "this machine has no address that other servers can reach: set --advertise-gossip-addr";
  throw new ProglogError("CONFIGURATION", sentence);
}

const OPTIONAL_ADDRESSES = [
  "httpAddress",
  "externalAddress",
  "kafkaAddress",
  "kafkaExternalAddress",
] as const;

function tagsOf(config: AgentConfig, facts: ServerFacts): Tags {
  const announced = OPTIONAL_ADDRESSES.filter((kind) => facts[kind] !== "");
  return {
    [TAG.role]: REPLICA_ROLE,
    [TAG.replicaId]: String(facts.replicaId),
    [TAG.rpcAddress]: facts.rpcAddress,
    ...Object.fromEntries(announced.map((kind) => [TAG[kind], facts[kind]])),
    ...(config.bootstrapExpect === 0 ? {} : { [TAG.expect]: String(config.bootstrapExpect) }),
    ...(config.fsync === "always" ? {} : { [TAG.fsync]: config.fsync }),
    ...(config.rack === "" ? {} : { [TAG.rack]: config.rack }),
  };
}

async function listenForTools(
  config: AgentConfig,
  parts: Pick<IpcServerOptions, "membership" | "leave" | "log">,
): Promise<IpcServer | undefined> {
  const at = parseAddress(config.serfRpcAddr);
  if (at === undefined) return undefined;
  const listening = IpcServer.listen({ ...at, authKey: config.serfRpcAuth, ...parts });
  const server = await explainTakenAddress("serfRpcAddr", listening);
  parts.log.log("info", "gossip.serf-rpc", { address: formatAddress(at.host, server.port) });
  return server;
}
