import type { ActiveGroups } from "../active-groups.ts";
import type { Attachments } from "../attachments.ts";
import type { Delays } from "../delays/delays.ts";

/** The part of `Leadership` that the calls about jobs use. */
export interface JobHost {
  readonly groups: ActiveGroups;
  readonly delays: Delays;
  command<T>(run: (entry: Attachments) => T, owner?: string): Promise<T>;
  whenCommitted<T>(read: () => T): Promise<T>;
}
