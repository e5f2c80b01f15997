/** The interface through which admin commands reach both native consumer groups and Kafka groups. */
import type { ControlMethods, GroupKind, GroupSummary, Sender, TopicState } from "#base";
import type { CallAccess, Topics } from "#server/service";
import * as limits from "./limits.ts";
import type { RemovalFence } from "./removal-fence.ts";

/** The control method that each command implements. */
interface Methods {
  list: ControlMethods["ListGroups"];
  readers: ControlMethods["ListReaders"];
  describe: ControlMethods["DescribeGroup"];
  reset: ControlMethods["ResetGroup"];
  delete: ControlMethods["DeleteGroup"];
  redrive: ControlMethods["RedriveGroup"];
  skip: ControlMethods["SkipRecord"];
  change: ControlMethods["ChangeGroup"];
}

export type CommandRequest<Name extends keyof Methods> = Methods[Name]["request"];
export type CommandResponse<Name extends keyof Methods> = Methods[Name]["response"];

/** The commands about one group. */
export type GroupCommand = Exclude<keyof Methods, "list" | "readers">;

/** The context of the command that a source is handling. */
export interface CommandContext {
  readonly topics: Topics;
  readonly fence: RemovalFence;
  /**
   * The client's permissions. Undefined if no check is needed: either all clients have all permissions, or the command
   * only reads, and the follower that forwarded it has already authorized the operator.
   */
  readonly access: CallAccess | undefined;
  /** The client whose shares and turns the command's reads use. */
  readonly sender: Sender;
  /** Whether the client may read the topic's records. Permission to manage the topic's groups is not sufficient. */
  readonly mayConsume: (topic: string) => boolean;
  /** The deadline for timestamp searches, on the `performance.now()` clock. */
  readonly searchEndMs: number;
}

/** Each command checks the permission of its client. */
export type GroupCommands = {
  readonly [Name in GroupCommand]: (
    request: CommandRequest<Name>,
  ) => Promise<CommandResponse<Name>>;
};

/**
 * Provides access to either the native consumer groups or the Kafka groups. An instance serves a single admin command,
 * and applies the permissions of the client that sent it.
 */
export interface GroupSource extends GroupCommands {
  /** All group names, including those that the client may not see. */
  readonly names: Iterable<string>;
  has(name: string): boolean;
  /** Whether the client may see the group in a list. */
  isListed(name: string): boolean;
  /** Returns the group's statistics, or undefined if the group no longer exists. */
  summary(name: string): Promise<GroupSummary | undefined>;
  readonly kind: GroupKind;
  /** The groups that read a topic. The client may see only those for which `isListed` is true. */
  readersOf(topic: TopicState): Iterable<string>;
  /** The group's lag in each of `topics`, keyed by topic name. */
  lagsOf(name: string, topics: readonly TopicState[]): Promise<ReadonlyMap<string, number>>;
}

/** The size of one element of a response, excluding its strings. */
export const ELEMENT_BYTES = 32;

/**
 * Limits the total size of the lists in a response to half of `groupResponseBytesMax`. Lists that are passed to `take`
 * first have priority.
 */
export class ResponseBudget {
  /** The number of elements that did not fit. */
  omitted = 0;
  #leftBytes = limits.groupResponseBytesMax / 2;

  /** Returns the longest prefix of `elements` that fits in the remaining budget. */
  take<Element>(
    elements: readonly Element[],
    textsOf: (element: Element) => readonly (string | null)[],
  ): readonly Element[] {
    const end = elements.findIndex((element) => {
      this.#leftBytes -= ELEMENT_BYTES;
      for (const text of textsOf(element)) this.#leftBytes -= Buffer.byteLength(text ?? "");
      return this.#leftBytes < 0;
    });
    if (end < 0) return elements;
    this.omitted += elements.length - end;
    return elements.slice(0, end);
  }
}
