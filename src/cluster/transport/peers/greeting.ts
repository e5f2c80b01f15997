import type { ConfigurationMember } from "#base";
import { PEER_PROTOCOL } from "./hello.ts";
import type { Hello, PeerIdentity, Rejection } from "./hello.ts";

/** A peer's name must be a valid DNS label, because this server resolves the name to connect back to that peer. */
const LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/i;

/** The identity of the other side, according to its certificate. */
export type PeerRole =
  /** The certificate proves that the peer is the server `name`. */
  | { readonly kind: "peer"; readonly name: string }
  /**
   * The peer cannot be identified, because all servers share one certificate or use no certificates. The name that it
   * claims in the handshake is not verified.
   */
  | { readonly kind: "anyPeer" }
  | { readonly kind: "refused"; readonly reason: string };

export interface Rejected {
  readonly rejection: Rejection;
  /** An explanation that is sent to the rejected server, which logs it. */
  readonly text: string;
}

/** The server that responds to a hello, with its current state. */
export interface Greeter extends PeerIdentity {
  /** The name of its log. */
  readonly log: string;
  /** The voters and learners in the responding server's Raft configuration. */
  readonly members: readonly ConfigurationMember[];
}

/**
 * Returns the reason to reject a hello, or undefined to accept it. Either side may have an empty cluster id, because a
 * server needs connections before it belongs to a cluster: to bootstrap one, or to be added to one. `mayOnlyCall`
 * limits what such a server may send.
 */
export function checkHello(own: Greeter, hello: Hello, role: PeerRole): Rejected | undefined {
  const { from, to } = hello;
  if (hello.protocolMax < PEER_PROTOCOL.min || hello.protocolMin > PEER_PROTOCOL.max) {
    const spoken = `${PEER_PROTOCOL.min} to ${PEER_PROTOCOL.max}`;
    return rejected("protocol", `this server supports protocol versions ${spoken}`);
  }
  if (from.clusterName !== own.clusterName) {
    return rejected("clusterName", `this server belongs to the cluster ${own.clusterName}`);
  }
  if (from.clusterId !== "" && own.clusterId !== "" && from.clusterId !== own.clusterId) {
    return rejected("clusterId", `this server belongs to the cluster with id ${own.clusterId}`);
  }
  if (to.name !== own.name) return rejected("recipient", `this server is named ${own.name}`);
  if (to.replicaId !== 0 && to.replicaId !== own.replicaId) {
    return rejected(
      "replica",
      `this is replica ${own.replicaId}, not ${to.replicaId}: the server has a new data directory, and the leader will replace the previous replica`,
    );
  }
  if (role.kind === "peer" && role.name !== from.name) {
    return rejected("identity", `the certificate belongs to ${role.name}`);
  }
  if (!LABEL.test(from.name)) {
    return rejected("identity", "the server name is not a valid DNS label");
  }
  if (from.replicaId === 0 || from.replicaId === own.replicaId) {
    return rejected(
      "identity",
      `replica id ${from.replicaId} is invalid, or belongs to this server`,
    );
  }
  const owner = otherOwner(from, own.members);
  if (owner !== undefined) {
    return rejected("identity", `replica id ${from.replicaId} belongs to the server ${owner.name}`);
  }
  if (hello.log !== own.log) return rejected("log", `this server hosts only the log ${own.log}`);
  return undefined;
}

/**
 * Returns the member whose replica id the sender wrongly claims, if any. A certificate proves only the sender's name,
 * but votes and acknowledgements are counted by replica id, so the sender could otherwise vote as that member. An
 * unknown id is accepted, because the entry that added the sender may not have arrived here yet.
 */
export function otherOwner(
  from: ConfigurationMember,
  members: readonly ConfigurationMember[],
): ConfigurationMember | undefined {
  return members.find(({ replicaId, name }) => replicaId === from.replicaId && name !== from.name);
}

/** The highest protocol version that both ends speak. The hello must have been accepted. */
export function chosenProtocol(hello: Hello): number {
  return Math.min(hello.protocolMax, PEER_PROTOCOL.max);
}

/**
 * Whether the peer is restricted to RPC calls and replies. A server that has not joined a cluster has no log, so it
 * must not send replication messages.
 */
export function mayOnlyCall(hello: Hello): boolean {
  return hello.from.clusterId === "";
}

function rejected(rejection: Rejection, text: string): Rejected {
  return { rejection, text };
}
