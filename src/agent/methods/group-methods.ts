/** The admin methods for worker groups, Kafka groups and delayed records. */
import { UNNAMED_SENDER, withPrincipal } from "#base";
import type { PendingName, Sender } from "#base";
import type { GroupAdmin } from "#groups/admin";
import type { Consumers } from "#groups/consumers/driver";
import type { CallAccess, WorkCaller } from "#server/service";
import type { SomeHandlers } from "./leader-methods.ts";
import { partitionOf } from "./request-fields.ts";

export function groupMethods(
  admin: GroupAdmin,
  consumers: Pick<
    Consumers,
    "delayed" | "hasDelayedJob" | "pending" | "pendingPage" | "reschedule" | "tryCancel"
  >,
): SomeHandlers {
  /** After a call has found nothing: whether the client has passed a `jobId` as the id. */
  const hint = async (topic: string, { id }: PendingName, caller: WorkCaller) =>
    id && (await consumers.hasDelayedJob(topic, id, caller)) ? { isJobId: true } : {};
  return {
    ListDelayed: (request, _access, signal) =>
      consumers.delayed(partitionOf(request).topic, signal),
    ListPending: (request, _access, signal) =>
      consumers.pendingPage(partitionOf(request).topic, request, signal),
    GetPending: async (request, ...call) => {
      const args = [partitionOf(request).topic, request, callerOf(...call)] as const;
      const record = await consumers.pending(...args);
      return { record, ...(record === null && (await hint(...args))) };
    },
    Reschedule: async (request, ...call) => {
      const args = [partitionOf(request).topic, request, callerOf(...call)] as const;
      const wasPending = await consumers.reschedule(...args);
      return { wasPending, ...(!wasPending && (await hint(...args))) };
    },
    TryCancel: async (request, ...call) => {
      const args = [partitionOf(request).topic, request, callerOf(...call)] as const;
      const wasPending = await consumers.tryCancel(...args);
      return { wasPending, ...(!wasPending && (await hint(...args))) };
    },
    ListGroups: (request, access) => admin.list(request, access),
    ListReaders: (request, access) => admin.readers(request, access),
    DescribeGroup: (request, access, _signal, sender) =>
      admin.ask("describe", request, access, sender),
    ResetGroup: (request, access, _signal, sender) => admin.ask("reset", request, access, sender),
    DeleteGroup: (request, access) => admin.ask("delete", request, access),
    RedriveGroup: (request, access) => admin.ask("redrive", request, access),
    SkipRecord: (request, access) => admin.ask("skip", request, access),
    ChangeGroup: (request, access) => admin.ask("change", request, access),
  };
}

function callerOf(
  access: CallAccess | undefined,
  signal?: AbortSignal,
  sender: Sender = UNNAMED_SENDER,
): WorkCaller {
  return { ...withPrincipal(sender, access?.caller.subject ?? ""), signal };
}
