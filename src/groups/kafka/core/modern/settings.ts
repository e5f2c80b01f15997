/** The fields of a heartbeat. A client sends only those that have changed. */
import { isTopicName } from "#base";
import type { ConsumerHeartbeatReply } from "../action.ts";
import { GROUP_ERROR } from "../error-codes.ts";
import type { ConsumerHeartbeatEvent as Heartbeat } from "../event.ts";
import * as baseLimits from "../../../../base/limits.ts";
import * as limits from "../limits.ts";
import { consumerError } from "../replies.ts";
import { ASSIGNORS } from "./assignors.ts";
import { EPOCH } from "./group.ts";
import type { MemberSettings } from "./member-codec.ts";
import { isSubset } from "./partitions.ts";

export const NO_SETTINGS: MemberSettings = {
  instanceId: null,
  rackId: null,
  assignor: null,
  clientId: "",
  clientHost: "",
  rebalanceTimeoutMs: -1,
  pattern: "",
  names: [],
  matched: [],
};

/** The error response to a heartbeat with invalid fields; undefined if they are valid. */
export function rejectionOfFields(event: Heartbeat): ConsumerHeartbeatReply | undefined {
  const problem = problemOf(event);
  if (problem !== undefined) return consumerError(GROUP_ERROR.invalidRequest, problem);
  if (event.assignor === null || Object.hasOwn(ASSIGNORS, event.assignor)) return undefined;
  const text = "there is no such assignor: set group.remote.assignor to uniform or range";
  return consumerError(GROUP_ERROR.unsupportedAssignor, text);
}

function problemOf(event: Heartbeat): string | undefined {
  const { memberId, memberEpoch, instanceId, rackId, names } = event;
  const { groupNameCharsMax } = limits;
  const { partitionsMax } = baseLimits;
  for (const id of [memberId, instanceId, rackId]) {
    if (id === null || (id !== "" && id.length <= groupNameCharsMax)) continue;
    return `the member id, instance id and rack id must each be 1 to ${groupNameCharsMax} characters long`;
  }
  if ((names?.length ?? 0) > partitionsMax) {
    return `a member can subscribe to at most ${partitionsMax} topics`;
  }
  if (memberEpoch < EPOCH.away) return `${memberEpoch} is not a valid member epoch`;
  if (memberEpoch === EPOCH.away && instanceId === null) {
    return "member epoch -2 requires an instance id";
  }
  if (memberEpoch !== EPOCH.join) return undefined;
  if (event.rebalanceTimeoutMs < 0) return "a joining member must specify a rebalance timeout";
  if (event.owned?.length !== 0) return "a member must join with an empty list of partitions";
  const isSubscribed = names !== null || event.pattern !== null;
  return isSubscribed ? undefined : "a joining member must subscribe to topics or a topic pattern";
}

/** Applies a heartbeat's fields to the settings. Returns `known` itself if nothing has changed. */
export function settingsAfter(known: MemberSettings, event: Heartbeat): MemberSettings {
  const kept = event.memberEpoch === EPOCH.join ? NO_SETTINGS : known;
  const { clientId, clientHost, rebalanceTimeoutMs } = event;
  const settings: MemberSettings = {
    instanceId: event.instanceId ?? kept.instanceId,
    rackId: event.rackId ?? kept.rackId,
    assignor: event.assignor ?? kept.assignor,
    clientId,
    clientHost,
    rebalanceTimeoutMs: rebalanceTimeoutMs < 0 ? kept.rebalanceTimeoutMs : rebalanceTimeoutMs,
    pattern: event.pattern ?? kept.pattern,
    names: listAfter(known.names, event.names?.filter((name) => isTopicName(name)) ?? kept.names),
    matched: listAfter(known.matched, event.matched ?? kept.matched),
  };
  const fields = Object.keys(settings) as (keyof MemberSettings)[];
  return fields.every((field) => settings[field] === known[field]) ? known : settings;
}

function listAfter(known: readonly string[], sent: readonly string[]): readonly string[] {
  if (sent === known) return known;
  const names = new Set(sent);
  return names.size === known.length && isSubset(known, names) ? known : [...names];
}

/** Compares the lists by identity, which works because `settingsAfter` reuses unchanged lists. */
export function isSameSubscription(a: MemberSettings, b: MemberSettings): boolean {
  return a.names === b.names && a.matched === b.matched && a.assignor === b.assignor;
}
