import { DEFAULT_TOPIC, ProglogError } from "#base";
import type { Caller } from "./call-access.ts";
import type { Action } from "./permissions.ts";

/**
 * Stands for a client that a follower has admitted as an administrator of the cluster, but has not named. A follower
 * does that if the leader has rejected the name, because their ACLs differ. The client could be any administrator, so
 * the deny lines of all principals apply.
 */
export function unnamedAdministrator(
  isDeniedToAnyone: (action: Action, topic: string) => boolean,
): Caller {
  const rejection = (actions: readonly Action[], topic: string): ProglogError | undefined => {
    if (topic === DEFAULT_TOPIC && actions.includes("administer")) return undefined;
    const text = `a call that was forwarded without its client's identity does not have ${actions.join(" or ")} permission on ${topic}: send the call to the leader`;
    return new ProglogError("PERMISSION_DENIED", text, { notAppended: true });
  };
  return {
    subject: "",
    peer: "",
    rejection,
    rejectionEverywhere: rejection,
    isAllowedByName: () => false,
    isDeniedFor: (actions, topic) => actions.some((action) => isDeniedToAnyone(action, topic)),
    isDeniedSomewhere: () => true,
  };
}
