import type { ControlMethodName, ControlRequest, ControlResponse } from "../api/index.ts";
import type { CallAccess } from "./access/call-access.ts";

/**
 * The operations of an operator on a cluster, implemented by the agent. The permission is checked
 * before the call, except for consumer groups: only the leader knows their topics, and checks `access`.
 * Operations that change something reject with `NOT_LEADER` if no leader is
 * reachable.
 */
export interface ClusterControl {
  ask<Name extends ControlMethodName>(
    name: Name,
    request: ControlRequest<Name>,
    access?: CallAccess,
  ): Promise<ControlResponse<Name>>;
}
