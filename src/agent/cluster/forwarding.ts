import { ProglogError } from "../../base/index.ts";
import type { Observer } from "../../base/index.ts";
import { ClusterLog } from "../../replica/index.ts";
import type { ClusterLogOptions, Replica } from "../../replica/index.ts";
import type { PeerCalls } from "../../transport/index.ts";
import type { AgentPorts } from "../dependencies.ts";
import type { AppendDrain } from "./append-drain.ts";

interface ForwardingDeps {
  readonly replica: Replica;
  readonly calls: PeerCalls;
  readonly appendDrain: AppendDrain;
}

/** Opens the log of the cluster. From now on, appends are forwarded to the leader, and accepted from other servers. */
export function openClusterLog(
  { replica, calls, appendDrain }: ForwardingDeps,
  observer: Observer,
  options: AgentPorts & Pick<ClusterLogOptions, "trace" | "resumeTrace" | "readRefusal"> = {},
): ClusterLog {
  const { clock, random, schedule, trace, resumeTrace, readRefusal } = options;
  const log = new ClusterLog(replica, {
    gate: appendDrain,
    ask: (leader, payload, timeoutMs) =>
      calls.call(leader, "forwardAppends", payload, { timeoutMs }),
    observer,
    clock,
    random,
    schedule,
    trace,
    resumeTrace,
    readRefusal,
  });
  calls.handle("forwardAppends", (payload, { clusterId, name, replicaId }) => {
    if (clusterId === "") throw notInCluster(name);
    return log.answer(payload, replicaId);
  });
  return log;
}

/** A server without a cluster may only ask to join. */
function notInCluster(name: string): ProglogError {
  const text = `${name} has not joined a cluster, so it cannot forward appends`;
  return new ProglogError("PERMISSION_DENIED", text, { notAppended: true });
}
