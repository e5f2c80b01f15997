/** What the two kinds of groups have in common for the commands of operators. */
import type { ControlMethods, GroupKind, GroupSummary, TopicState } from "#base";
import type { CallAccess, Topics } from "#server/service";
import * as limits from "./limits.ts";
import type { RemovalFence } from "./removal-fence.ts";

/** The method that each command answers. */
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

export type Asked<Name extends keyof Methods> = Methods[Name]["request"];
export type Answered<Name extends keyof Methods> = Methods[Name]["response"];

/** The commands about one group. */
export type GroupCommand = Exclude<keyof Methods, "list" | "readers">;

/** What a source knows about the command that it answers. */
export interface CommandContext {
  readonly topics: Topics;
  readonly fence: RemovalFence;
  /** Undefined if every client has all permissions, or a follower has admitted an operator. */
  readonly access: CallAccess | undefined;
  /** Whether the client may see the records of a topic, which the permission for its groups does not imply. */
  readonly mayConsume: (topic: string) => boolean;
  /** When a search by time gives up, by `performance.now()`. */
  readonly searchEndMs: number;
}

/** Each command checks the permission of its client. */
export type GroupCommands = {
  readonly [Name in GroupCommand]: (request: Asked<Name>) => Promise<Answered<Name>>;
};

/** The groups of one kind, for one command of one client. */
export interface GroupSource extends GroupCommands {
  /** All group names, including those that the client may not see. */
  readonly names: Iterable<string>;
  has(name: string): boolean;
  /** Whether a list for the client has the group. */
  isListed(name: string): boolean;
  /** Undefined if the group is gone. */
  summary(name: string): Promise<GroupSummary | undefined>;
  readonly kind: GroupKind;
  /** The groups that read a topic. The client may see only those for which `isListed` is true. */
  readersOf(topic: TopicState): Iterable<string>;
  /** The lag of a group in these topics, by their names. */
  lagsOf(name: string, topics: readonly TopicState[]): Promise<ReadonlyMap<string, number>>;
}

/** The size of one element of a response, excluding its strings. */
export const ELEMENT_BYTES = 32;

/** A byte budget of half a response. Lists use it up in the order of the calls to `take`. */
export class AnswerBudget {
  /** The elements that did not fit. */
  omitted = 0;
  #leftBytes = limits.groupAnswerBytesMax / 2;

  /** The first elements whose texts fit. */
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
