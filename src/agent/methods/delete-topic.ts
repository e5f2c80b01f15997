/**
 * Handles `DeleteTopic`. If the request sets `spareInternal`, an internal topic that is still usable is not deleted.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  CONSUMERS_TOPIC,
  GROUPS_TOPIC,
  HELD_TOPIC,
  internalContentOf,
  isInternalTopic,
  limits,
  QUOTAS_TOPIC,
  rejected,
  SCHEMAS_TOPIC,
  sourceIdOfDelayed,
  WORKER_TOPICS,
} from "#base";
import type { GroupKind } from "#base";
import type { Replica } from "#cluster/replica";
import { type Consumers, isDamage } from "#groups/consumers/driver";
import type { SchemaRegistry } from "#schemas/registry";
import type { CallAccess } from "#server/service";
import type { LeaderMethods, SomeHandlers } from "./leader-methods.ts";

interface Parts {
  readonly replica: Replica;
  readonly consumers: Pick<Consumers, "followTopic">;
  readonly methods: Pick<LeaderMethods, "handlerOf">;
  readonly registry: Pick<SchemaRegistry, "call" | "topicsWithSubjects">;
}

const STORED_GROUPS: ReadonlyMap<string, GroupKind> = new Map([
  [GROUPS_TOPIC, "kafka"],
  [CONSUMERS_TOPIC, "consumer"],
  [HELD_TOPIC, "consumer"],
]);

export function deleteTopicMethod(parts: Parts): SomeHandlers {
  const { replica } = parts;
  return {
    DeleteTopic: async ({ name, topicEpoch, spareInternal }, access, signal) => {
      if (access !== undefined) {
        if (name === SCHEMAS_TOPIC) await checkSchemas(parts, access, signal);
        else await checkGroupsIn(parts, name, access);
      }
      const topic = spareInternal === true ? replica.topicTable.named(name) : undefined;
      if (topic && isInternalTopic(topic) && (await isIntact(parts, name, signal))) {
        throw rejected(
          `"${name}" is an internal topic in which the server stores all its ${internalContentOf(name).what}: to delete them, pass { force: true }`,
        );
      }
      await replica.appends.changeTopic({ kind: "delete", name, topicId: topicEpoch });
      await parts.consumers.followTopic(name);
      return {};
    },
  };
}

/**
 * Deleting a topic that stores groups deletes them all, so this throws if one reads a topic that the client may not
 * change. Unreadable groups do not count, because deleting their topic is the only remedy.
 */
async function checkGroupsIn(
  { replica, methods }: Parts,
  name: string,
  access: CallAccess,
): Promise<void> {
  const kind = STORED_GROUPS.get(name);
  if (kind === undefined) return;
  for (const [at, topic] of [...replica.topicTable.names].entries()) {
    if ((at + 1) % limits.policyDecisionsPerTurn === 0) await nextTurn();
    if (access.allowsToChange(topic)) continue;
    try {
      const { readers, incomplete } = await methods.handlerOf("ListReaders")(
        { topics: [topic] },
        undefined,
      );
      if (incomplete.length === 0 && !readers.some((reader) => reader.kind === kind)) continue;
    } catch (error) {
      if (name === GROUPS_TOPIC && isDamage(error)) return;
      throw error;
    }
    access.checkChanges([topic], `a topic whose groups are stored in ${name}`);
  }
}

/** Like `checkGroupsIn`, but for the topic that stores all schemas. */
async function checkSchemas(
  { registry }: Parts,
  access: CallAccess,
  signal: AbortSignal | undefined,
): Promise<void> {
  const topics = await registry.topicsWithSubjects(signal).catch((error: unknown) => {
    if (!isDamage(error)) throw error;
    return [];
  });
  for (const [at, topic] of topics.entries()) {
    if ((at + 1) % limits.policyDecisionsPerTurn === 0) await nextTurn();
    access.checkChanges([topic], `a topic whose schemas are stored in ${SCHEMAS_TOPIC}`);
  }
}

/** Whether an internal topic is usable. Only the component that reads the topic can tell, so this queries it. */
async function isIntact(
  { replica, methods, registry }: Parts,
  name: string,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const sourceId = sourceIdOfDelayed(name);
  try {
    if (name === SCHEMAS_TOPIC) {
      await registry.call({ method: "GET", path: "/config" }, undefined, signal);
    } else if (name === QUOTAS_TOPIC) {
      await methods.handlerOf("ListQuotas")({}, undefined, signal);
    } else if (sourceId !== undefined) {
      const source = replica.topicTable.withId(sourceId);
      if (source === undefined) return false;
      await methods.handlerOf("ListDelayed")({ log: source.name }, undefined, signal);
    } else {
      // `ListGroups` reads two internal topics, and reports damage differently for each. It throws if the Kafka group
      // state is unreadable, but returns a `problem` if the state of proglog's own consumers is unreadable.
      const { problem } = await methods.handlerOf("ListGroups")({ limit: 1 }, undefined, signal);
      return !WORKER_TOPICS.includes(name) || problem === undefined;
    }
    return true;
  } catch (error) {
    if (!isDamage(error)) throw error;
    // `ListDelayed` and `ListGroups` each read two internal topics, one of which is the consumer state topic. So check
    // which topic the error is about. If the damage is in the other topic, the topic `name` counts as intact.
    const isConsumerStateDamaged = WORKER_TOPICS.includes(error.details["topic"] ?? "");
    return WORKER_TOPICS.includes(name) ? !isConsumerStateDamaged : isConsumerStateDamaged;
  }
}
