import type { Clock, Random } from "#base";
import type { Membership } from "#cluster/membership";
import type { PeerDial } from "#cluster/transport";
import type { Security } from "./security.ts";

/**
 * Clock, randomness, scheduling and network of a server. Absent ones are those of this machine; the simulator replaces
 * them all.
 */
export interface AgentPorts {
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  /** Runs a task soon, after the input that has already arrived. */
  readonly schedule?: ((task: () => void) => void) | undefined;
  /** Opens connections to other servers. Default: with TLS if certificates are configured. */
  readonly dial?: PeerDial | undefined;
}

/** The part of `Security` that authenticates other servers. */
export type PeerSecurity = Pick<
  Security,
  "context" | "dialContext" | "peerOf" | "rejectsPeers" | "remedyFor"
>;

/** The part of `Membership` that lists members. */
export type MembersSeen = Pick<Membership, "name" | "members" | "subscribe">;
