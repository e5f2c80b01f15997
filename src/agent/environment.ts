import type { Clock, JobRunner, Random } from "#base";
import type { PeerDial } from "#cluster/transport";

/**
 * Clock, randomness, scheduling and network of a server. Each defaults to the real implementation; the simulator
 * replaces them all.
 */
export interface AgentPorts {
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  /** Defers a task until the I/O events that are already pending have been handled. */
  readonly schedule?: ((task: () => void) => void) | undefined;
  /** Runs expensive background computations, for example on worker threads. By default they run on the event loop. */
  readonly jobs?: JobRunner | undefined;
  /** Opens connections to other servers. Default: with TLS if certificates are configured. */
  readonly dial?: PeerDial | undefined;
}
