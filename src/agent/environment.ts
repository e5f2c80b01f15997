import type { Clock, JobRunner, Random } from "#base";
import type { PeerDial } from "#cluster/transport";

/**
 * Clock, randomness, scheduling and network of a server. Each defaults to the real implementation; the simulator
 * replaces them all.
 */
export interface AgentPorts {
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  /** Runs a task soon, after the input that has already arrived. */
  readonly schedule?: ((task: () => void) => void) | undefined;
  /** Runs the heavy steps of background work. Default: on the event loop. */
  readonly jobs?: JobRunner | undefined;
  /** Opens connections to other servers. Default: with TLS if certificates are configured. */
  readonly dial?: PeerDial | undefined;
}
