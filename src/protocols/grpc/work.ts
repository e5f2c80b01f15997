/**
 * The gRPC handlers for `Work`, `Schedule` and their streams. These calls serve consumer groups, which the leader
 * manages.
 */
import {
  decodeScheduleRequest,
  decodeWorkRequest,
  encodeScheduleResponse,
  encodeWorkResponse,
} from "#api/codecs";
import { handOverLarge, workBudget } from "#server/service";
import type { WorkCalls } from "#server/service";
import { held } from "./call-stream.ts";
import type { RequestScope } from "./call-stream.ts";
import { clientOf, openCallOf } from "./open-call.ts";

export function handleWork(work: WorkCalls, request: Buffer, scope: RequestScope): Promise<Buffer> {
  const open = openCallOf(scope.call);
  return work.respond(decodeWorkRequest(request, workBudget()), {
    access: open?.access,
    client: open?.client,
    signal: scope.signal,
    holding: scope.holding,
    responseSlots: open?.connection.responseSlots,
    encode: (response) => held(scope, handOverLarge(encodeWorkResponse(response))),
  });
}

export async function handleSchedule(
  work: WorkCalls,
  request: Buffer,
  scope: RequestScope,
): Promise<Buffer> {
  const { call, signal, holding } = scope;
  const open = openCallOf(call);
  const port = { access: open?.access, client: open?.client, signal, holding };
  const results = await work.schedule(decodeScheduleRequest(request), port);
  return held(scope, encodeScheduleResponse(results));
}

/** Also counts the client's waiting time, which `MeteredCall` does only for unary calls. */
export async function handleStreamedSchedule(
  work: WorkCalls,
  request: Buffer,
  scope: RequestScope,
): Promise<Buffer> {
  const client = clientOf(scope.call);
  const startedAtMs = client?.clock.monotonic() ?? 0;
  try {
    return await handleSchedule(work, request, scope);
  } finally {
    client?.countWait(client.clock.monotonic() - startedAtMs);
  }
}
