import type { Observer } from "#base";
import { ClusterLog } from "#cluster/replica";
import type { ClusterLogOptions, Replica } from "#cluster/replica";
import type { PeerCalls } from "#cluster/transport";
import { isLargeRequest, processMeter } from "#server/service";
import type { AgentPorts } from "../environment.ts";
import type { AppendDrain } from "./append-drain.ts";

interface ForwardingDeps {
  readonly replica: Replica;
  readonly calls: PeerCalls;
  readonly appendDrain: AppendDrain;
}

/**
 * Creates the `ClusterLog`. From then on, this server forwards appends to the leader while it is a follower, and
 * handles the appends that other servers forward to it.
 */
export function openClusterLog(
  { replica, calls, appendDrain }: ForwardingDeps,
  observer: Observer,
  {
    clock,
    random,
    schedule,
    trace,
    resumeTrace,
    readRejection,
  }: AgentPorts & Pick<ClusterLogOptions, "trace" | "resumeTrace" | "readRejection"> = {},
): ClusterLog {
  const { largeRequests } = processMeter();
  const log = new ClusterLog(replica, {
    clock,
    random,
    schedule,
    trace,
    resumeTrace,
    readRejection,
    gate: appendDrain,
    ask: (leader, payload, options) =>
      largeRequests.committing(payload.length, () =>
        calls.call(leader, "forwardAppends", payload, options),
      ),
    observer,
  });
  calls.handle("forwardAppends", (payload, { name, replicaId }) => {
    if (!isLargeRequest(payload.length)) return log.forwarded.respond(payload, replicaId);
    // The append is already in memory, and later ones must not overtake it, so it does not wait for its turn. The turn
    // only delays this server's own clients. With `committing`, a steady flow from followers could starve them.
    const turn = largeRequests.enter(name, payload.length);
    return log.forwarded.respond(payload, replicaId).finally(() => turn.end());
  });
  return log;
}
