/** The methods of operators about both kinds of groups, and about delayed records. */
import type { GroupAdmin } from "#groups/admin";
import type { Consumers } from "#groups/consumers/driver";
import type { SomeHandlers } from "./leader-methods.ts";
import { partitionOf } from "./request-fields.ts";

export function groupMethods(
  admin: GroupAdmin,
  consumers: Pick<Consumers, "delayed">,
): SomeHandlers {
  return {
    ListDelayed: (request, _access, signal) =>
      consumers.delayed(partitionOf(request).topic, signal),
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
