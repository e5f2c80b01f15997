import { setImmediate as nextTurn } from "node:timers/promises";
import { GROUP_SORTS, isListSearch, PageSelector, UNNAMED_SENDER, withPrincipal } from "#base";
import type { GroupSummary, ProglogError, RetentionHold, Sender } from "#base";
import { notCoordinating } from "#groups/kafka/driver";
import type { GroupService } from "#groups/kafka/driver";
import { OPERATIONS } from "#server/service";
import type { CallAccess, ConsumerControl, ConsumerTable, Topics } from "#server/service";
import { ConsumerSource } from "./consumer-source.ts";
import { unknownGroup } from "./errors.ts";
import { ELEMENT_BYTES } from "./group-source.ts";
import type {
  CommandResponse,
  CommandRequest,
  GroupCommand,
  GroupCommands,
  GroupSource,
} from "./group-source.ts";
import { KafkaSource } from "./kafka-source.ts";
import * as baseLimits from "../../base/limits.ts";
import * as coordinatorLimits from "../kafka/driver/limits.ts";
import * as limits from "./limits.ts";
import type { DecodeAssignment } from "./progress.ts";
import { listReaders } from "./readers.ts";
import type { RemovalFence } from "./removal-fence.ts";

export interface GroupAdminOptions {
  readonly topics: Topics;
  readonly kafka: GroupService;
  readonly consumers: ConsumerControl;
  readonly fence: RemovalFence;
  /** For each topic name, the unfinished record that is blocking retention, if any. */
  readonly holds: () => ReadonlyMap<string, RetentionHold>;
  readonly decodeAssignment: DecodeAssignment;
  /**
   * Whether this server checks permissions. If so, responses omit record contents unless the command comes with the
   * client's permissions (`access`).
   */
  readonly hasGate: boolean;
}

/** The fraction of a command's timeout that a reset may spend on timestamp searches. The rest is for the commit. */
const SEARCH_TIME_FRACTION = 0.8;

/** A group that may be included in the requested page of the group list. */
interface Listed {
  readonly name: string;
  readonly source: GroupSource;
  readonly value: number;
  /**
   * The statistics by which the group was sorted. The response must return these values rather than fresh ones, because
   * the client uses them as the cursor for the next page.
   */
  readonly summary: GroupSummary | undefined;
}

/** Gives one admin command access to both native consumer groups and Kafka groups. */
interface Sources {
  readonly all: readonly GroupSource[];
  /** Set if the state of the native consumer groups is unreadable. `all` then contains only the Kafka groups. */
  readonly damage: ProglogError | undefined;
  /** Returns false if this server lost leadership after reading the groups. The group data is then incomplete. */
  readonly areCurrent: () => boolean;
}

/**
 * Handles admin commands for native consumer groups and Kafka groups on the leader. A command rejects with
 * `UNKNOWN_GROUP`, with `GROUP_IN_USE` if the change requires a group without members, and with `NOT_LEADER` if nothing
 * was changed because another server is the leader. With `access`, a group that the client may not use causes
 * `PERMISSION_DENIED`, and is omitted from lists.
 */
export class GroupAdmin {
  readonly #options: GroupAdminOptions;

  constructor(options: GroupAdminOptions) {
    this.#options = options;
  }

  list(query: CommandRequest<"list">, access?: CallAccess): Promise<CommandResponse<"list">> {
    const { sort = "name", limit } = query;
    return this.#withSources(access, UNNAMED_SENDER, async ({ all, damage, areCurrent }) => {
      const count = Math.min(limit || limits.groupsListedMax, limits.groupsListedMax);
      // One extra group shows whether there is another page.
      const page = new PageSelector<Listed>(query, count + 1);
      let seen = 0;
      for (const source of all) {
        for (const name of source.names) {
          if (++seen % coordinatorLimits.groupElementsPerTurn === 0) await nextTurn();
          if (!page.accepts(name) || !source.isListed(name)) continue;
          const summary = sort === "name" ? undefined : await source.summary(name);
          page.add({ name, source, summary, value: summary ? GROUP_SORTS[sort](summary) : 0 });
        }
      }
      const found = page.take();
      const groups: GroupSummary[] = [];
      let bytes = 0;
      let taken = 0;
      for (const { name, source, summary: sorted } of found) {
        bytes += ELEMENT_BYTES + Buffer.byteLength(name);
        if (
          groups.length === count ||
          (bytes > limits.groupResponseBytesMax && groups.length > 0)
        ) {
          break;
        }
        taken += 1;
        const summary = sorted ?? (await source.summary(name));
        if (summary !== undefined) groups.push(summary);
      }
      // `found` includes one group beyond the page size, so a leftover group normally signals another page. If a
      // selected group was deleted meanwhile, the extra group fills its place. None is left over, but more pages may
      // still follow.
      const more = taken < found.length || (found.length > count && groups.length > 0);
      if (!areCurrent()) throw notCoordinating();
      return {
        groups,
        more,
        ...(isListSearch(query) && { matches: page.matches }),
        ...(damage && { problem: damage.message }),
      };
    });
  }

  async readers(
    { topics: names = [] }: CommandRequest<"readers">,
    access?: CallAccess,
  ): Promise<CommandResponse<"readers">> {
    return this.#withSources(access, UNNAMED_SENDER, async ({ all, damage, areCurrent }) => {
      const topics = [...new Set(names)].flatMap((name) => this.#options.topics.named(name) ?? []);
      const response = await listReaders(all, topics);
      if (!areCurrent()) throw notCoordinating();
      const isVisible = ({ topic, group }: RetentionHold): boolean =>
        access?.allowsToSee({ topics: [[topic]], owner: "", isTaken: true }) !== false &&
        (group === "" || all.some((source) => source.has(group) && source.isListed(group)));
      const holds = topics
        .flatMap(({ name }) => this.#options.holds().get(name) ?? [])
        .filter(isVisible);
      return {
        ...response,
        ...(holds.length > 0 && { holds }),
        ...(damage && { problem: damage.message }),
      };
    });
  }

  /** Passes a single-group command to the source that holds the group. */
  async ask<Name extends GroupCommand>(
    command: Name,
    request: CommandRequest<Name>,
    access: CallAccess | undefined,
    sender: Sender = UNNAMED_SENDER,
  ): Promise<CommandResponse<Name>> {
    const { group, topic }: { group: string; topic?: string | undefined } = request;
    if (topic) access?.check(topic);
    const checked = topic ? access?.forNamedTopics([topic]) : access;
    return this.#withSources(checked, sender, ({ all, damage, areCurrent }) => {
      if (!areCurrent()) throw notCoordinating();
      const source: GroupCommands | undefined = all.find((each) => each.has(group));
      if (source !== undefined) return source[command](request);
      const isListed = (name: string): boolean =>
        all.some((each) => each.has(name) && each.isListed(name));
      const rejection = access?.groupRejection(group, undefined);
      throw rejection ?? damage ?? unknownGroup(group, namesIn(all), isListed);
    });
  }

  async #withSources<Result>(
    access: CallAccess | undefined,
    client: Sender,
    work: (sources: Sources) => Promise<Result>,
  ): Promise<Result> {
    const { topics, kafka, consumers, fence, decodeAssignment, hasGate } = this.#options;
    // Timestamp searches must end before a follower that forwarded the command times out. Otherwise a reset could
    // change offsets after the client has received a timeout error.
    const searchEndMs = performance.now() + baseLimits.controlTimeoutMs * SEARCH_TIME_FRACTION;
    // Confirm leadership first, because a deposed leader may lack the latest commits.
    await topics.readBarrier();
    const { table, damage } = await consumersOf(consumers);
    const reading = access?.withPermission(OPERATIONS.consume);
    const mayConsume = (topic: string): boolean => reading?.allows(topic) ?? !hasGate;
    const sender = withPrincipal(client, access?.caller.subject ?? "");
    return kafka.use((groups) => {
      const command = { topics, fence, access, sender, mayConsume, searchEndMs };
      const hasPort = kafka.running !== undefined;
      return work({
        all: [
          new KafkaSource(command, groups, { hasPort, decodeAssignment }),
          ...(table === undefined ? [] : [new ConsumerSource(command, table)]),
        ],
        damage,
        areCurrent: () => groups.coordinator.table === groups.table && consumers.table === table,
      });
    });
  }
}

/** Returns the native groups, or the reason why they are unreadable. Kafka groups remain usable either way. */
async function consumersOf(
  consumers: ConsumerControl,
): Promise<{ table?: ConsumerTable; damage?: ProglogError }> {
  if (consumers.damage !== undefined) return { damage: consumers.damage };
  return consumers.loaded().then(
    (table) => ({ table }),
    (error: unknown) => {
      if (consumers.damage === undefined) throw error;
      return { damage: consumers.damage };
    },
  );
}

function* namesIn(sources: readonly GroupSource[]): Generator<string, void> {
  for (const source of sources) yield* source.names;
}
