/** Starts the automatic membership changes: creating the cluster, adding new servers, and removing dead servers. */
import type { Clock, Observer } from "#base";
import { Autopilot } from "./autopilot.ts";
import type { AutopilotOptions } from "./autopilot.ts";
import type { Cluster } from "./cluster.ts";
import type { MembersSeen } from "./known-servers.ts";
import { Reconciler } from "./reconciler.ts";

export interface MemberChangesOptions {
  readonly membership: MembersSeen;
  /** Resolves when all seeds have been tried. Only then may a server without a cluster create one. */
  readonly firstJoin: Promise<void>;
  /** If absent, servers are removed only by an operator. */
  readonly autopilot?: AutopilotOptions | undefined;
  readonly observer: Observer;
  readonly clock?: Clock | undefined;
}

export interface MemberChanges {
  /** Resolves when no change is running. */
  close(): Promise<void>;
}

export function startMemberChanges(
  { replica, links, bootstrapper }: Pick<Cluster, "replica" | "links" | "bootstrapper">,
  { membership, firstJoin, autopilot: rules, observer, clock }: MemberChangesOptions,
): MemberChanges {
  void firstJoin.then(() => bootstrapper.begin());
  const reconciler = new Reconciler({ replica, membership, links, observer, clock });
  links.onResponse((member, response) => reconciler.responded(member, response));
  const autopilot = rules && new Autopilot({ ...rules, replica, membership, observer, clock });
  return {
    close: async () => {
      await autopilot?.close();
      await bootstrapper.close();
      await reconciler.close();
    },
  };
}
