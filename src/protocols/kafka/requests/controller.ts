/** Chooses the controller, to which clients send topic changes, and lets requests wait for an election. */
import { setTimeout as sleep } from "node:timers/promises";
import { brokerId } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import * as limits from "../limits.ts";

/**
 * The leader's id, or this server's id while no leader is reachable: every server forwards changes. librdkafka does not
 * ask again after −1 or after the id of a dead server, so its calls would time out long after the election.
 */
export function controllerOf(call: KafkaCall): number {
  const { live, leaderId } = call.brokers;
  if (leaderId !== -1 && reachesLeader(call)) return leaderId;
  const ownId = brokerId(call.services.name);
  // A server that joins, or is removed, is not in the list.
  return (live.find(({ nodeId }) => nodeId === ownId) ?? live[0])?.nodeId ?? -1;
}

/** Lets a change wait for a leader, at most for the timeout of its request. */
export function afterElection<Request extends object, Response>(
  change: (request: Request, call: KafkaCall) => Promise<Response>,
): (request: Request, call: KafkaCall) => Promise<Response> {
  return async (request, call) => {
    // Some clients send a timeout of 0 by default, and Kafka still applies the change.
    const askedMs = "timeoutMs" in request ? Number(request.timeoutMs) : 0;
    const waitMs = Math.min(askedMs > 0 ? askedMs : Infinity, limits.kafkaChangeWaitMsMax);
    await untilLeaderReached(call, waitMs);
    return change(request, call);
  };
}

/** Waits until a leader is reachable, but at most until `ms` after the request arrived. */
export async function untilLeaderReached(call: KafkaCall, ms: number): Promise<void> {
  while (!reachesLeader(call) && !call.ending.aborted) {
    if (performance.now() >= call.memory.arrivedAtMs + ms) return;
    await sleep(limits.kafkaLeaderCheckMs);
  }
}

/** Checks the connection too, because a follower loses its connection to a dead leader before the election begins. */
function reachesLeader({ topics, services }: KafkaCall): boolean {
  const leader = topics.servers().servers.find(({ isLeader }) => isLeader);
  if (leader === undefined) return false;
  return leader.id === services.name || services.availability?.isConnected(leader.id) !== false;
}
