import type { ControlMethods } from "../api/index.ts";
import type { CallAccess } from "./access/call-access.ts";

type Asked<Name extends keyof ControlMethods> = ControlMethods[Name]["request"];
type Answered<Name extends keyof ControlMethods> = Promise<ControlMethods[Name]["response"]>;

/**
 * The commands of operators about consumer groups, on the leader. `coordinator` implements them, and the
 * agent connects them with `ClusterControl`. They reject with `UNKNOWN_GROUP`, with `GROUP_IN_USE` if a
 * change needs a group without members, and with `NOT_LEADER` if nothing was changed because another
 * server leads. With `access`, they reject with `PERMISSION_DENIED` for a group that the client may not
 * use, and a list has only the others.
 */
export interface GroupControl {
  list(request: Asked<"ListGroups">, access?: CallAccess): Answered<"ListGroups">;
  readers(request: Asked<"ListReaders">, access?: CallAccess): Answered<"ListReaders">;
  describe(request: Asked<"DescribeGroup">, access?: CallAccess): Answered<"DescribeGroup">;
  reset(request: Asked<"ResetGroup">, access?: CallAccess): Answered<"ResetGroup">;
  delete(request: Asked<"DeleteGroup">, access?: CallAccess): Answered<"DeleteGroup">;
  redrive(request: Asked<"RedriveGroup">, access?: CallAccess): Answered<"RedriveGroup">;
  skip(request: Asked<"SkipRecord">, access?: CallAccess): Answered<"SkipRecord">;
}
