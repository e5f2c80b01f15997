import type { Mistake } from "./bug.ts";

/** Mistakes in `src/groups/kafka/core`. */
export const GROUP_BUGS: readonly Mistake[] = [
  {
    name: "commit-answered-before-log",
    file: "src/groups/kafka/core/offsets.ts",
    find: '  group.append(payload, { kind: "offsets", waiting: requests });',
    replace:
      '  group.append(payload, { kind: "offsets", waiting: [] });\n  for (const { kind, request, errorCodes } of requests) group.reply(request, offsetsReply(kind, errorCodes));',
    why: "an acknowledged commit is lost when the leader changes",
  },
  {
    name: "assignment-answered-before-log",
    file: "src/groups/kafka/core/sync.ts",
    find: "  if (group.assigning !== undefined) return;\n  // The assignments",
    replace:
      "  if (group.assigning !== undefined) return endAssignment(group, group.assigning, assignments, true);\n  // The assignments",
    why: "the next leader gives the same generation other assignments",
  },
  {
    name: "replacement-answered-before-log",
    file: "src/groups/kafka/core/join.ts",
    find: "    storeReplacements(group);\n  } else {",
    replace:
      "    for (const each of group.replacements.splice(0)) endReplacement(group, each, true);\n  } else {",
    why: "the next leader accepts the process that was replaced",
  },
  {
    name: "former-id-stays",
    file: "src/groups/kafka/core/context.ts",
    find: "    if (holder !== memberId) return GROUP_ERROR.fencedInstance;\n",
    replace:
      "    if (holder !== memberId) return this.members.get(holder) ?? GROUP_ERROR.unknownMember;\n",
    why: "two processes with one name have the same partitions",
  },
  {
    name: "old-generation-commits",
    file: "src/groups/kafka/core/offsets.ts",
    find: "  if (event.generationId !== group.generation) return GROUP_ERROR.illegalGeneration;\n",
    replace: "",
    why: "a member that missed a rebalance overwrites the offsets of the new owner",
  },
  {
    name: "restored-without-session",
    file: "src/groups/kafka/core/core.ts",
    find: "      group.members.add(member);\n      group.renew(member);",
    replace: "      group.members.add(member);",
    why: "a client that ends while the leader changes keeps its partitions",
  },
  {
    name: "waiting-joins-forgotten",
    file: "src/groups/kafka/core/core.ts",
    find: "    for (const member of group.members) rejectParked(group, member, errorCode);\n",
    replace: "",
    why: "clients wait for a server that does not lead any more",
  },
  {
    name: "late-assignment-counts",
    file: "src/groups/kafka/core/sync.ts",
    find: "  if (group.assigning !== token) return;",
    replace: '  if (group.state !== "completing") return;',
    why: "the assignment of an earlier generation is used for the next one",
  },
  {
    name: "answered-request-stays",
    file: "src/groups/kafka/core/context.ts",
    find: "    if (parked !== undefined) this.members.update(member, () => (member.parked = undefined));\n",
    replace: "",
    why: "a request that waited for a rebalance gets a second reply",
  },
  {
    name: "timers-of-a-former-leader",
    file: "src/groups/kafka/core/groups.ts",
    find: "    this.#deadlines.clear();\n",
    replace: "",
    why: "a server that does not lead any more still ends sessions",
  },
  {
    name: "members-of-a-former-leader",
    file: "src/groups/kafka/core/groups.ts",
    find: "    this.#cores.clear();\n",
    replace: "",
    why: "members and pending ids stay on a server that does not lead any more",
  },
  {
    name: "protocols-of-former-members",
    file: "src/groups/kafka/core/members.ts",
    find: "    this.#count(member, -1);\n  }\n\n  update(",
    replace: "  }\n\n  update(",
    why: "clients are refused because of members that have left",
  },
  {
    name: "assigned-before-revoked",
    file: "src/groups/kafka/core/modern/reconcile.ts",
    find: "    revoke(member);\n",
    replace: "    revoke(member);\n    modern.release(member.revoking);\n",
    why: "a member gets a partition that its former owner still processes",
  },
  {
    name: "heartbeat-answered-before-log",
    file: "src/groups/kafka/core/modern/storing.ts",
    find: "  member.lastChange = journal.last;\n",
    replace: "",
    why: "the next leader does not know the epoch and the partitions of a member",
  },
  {
    name: "revocation-forgotten-at-election",
    file: "src/groups/kafka/core/modern/group.ts",
    find: "for (const key of heldBy(member))",
    replace: "for (const key of member.assigned.keys())",
    why: "the next leader hands over a partition whose revocation is not confirmed",
  },
];
