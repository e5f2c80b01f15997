/** The admin methods for worker groups, Kafka groups and delayed records. */
import { UNNAMED_SENDER, withPrincipal } from "#base";
import type { Sender } from "#base";
import type { GroupAdmin } from "#groups/admin";
import type { Consumers } from "#groups/consumers/driver";
import type { CallAccess, WorkCaller } from "#server/service";
import type { SomeHandlers } from "./leader-methods.ts";
import { partitionOf } from "./request-fields.ts";

export function groupMethods(
  admin: GroupAdmin,
  consumers: Pick<Consumers, "delayed" | "pending" | "pendingPage" | "reschedule" | "tryCancel">,
): SomeHandlers {
  return {
    ListDelayed: (request, _access, signal) =>
      consumers.delayed(partitionOf(request).topic, signal),
    ListPending: (request, _access, signal) =>
      consumers.pendingPage(partitionOf(request).topic, request, signal),
    GetPending: async (request, ...call) => ({
      record: await consumers.pending(partitionOf(request).topic, request.id, callerOf(...call)),
    }),
    Reschedule: async (request, ...call) => ({
      wasPending: await consumers.reschedule(
        partitionOf(request).topic,
        request,
        callerOf(...call),
      ),
    }),
    TryCancel: async (request, ...call) => ({
      wasPending: await consumers.tryCancel(
        partitionOf(request).topic,
        request.id,
        callerOf(...call),
      ),
    }),
    ListGroups: (request, access) => admin.list(request, access),
    ListReaders: (request, access) => admin.readers(request, access),
    DescribeGroup: (request, access) => admin.ask("describe", request, access),
    ResetGroup: (request, access) => admin.ask("reset", request, access),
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
