import { isTopicName, ProglogError, unknownTopic } from "#base";
import { NO_TOPIC_ID } from "#server/service";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type { DELETE_TOPICS } from "../messages/index.ts";
import { mapElements } from "./elements.ts";
import { attemptEach, checkMayAdminister, checkMayChange, rejection } from "./topic-changes.ts";

type Asked = RequestOf<typeof DELETE_TOPICS>["topics"][number];

/** Deletes topics by their names or ids. */
export async function deleteTopics(
  { topics, topicNames }: RequestOf<typeof DELETE_TOPICS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DELETE_TOPICS>> {
  const asked = [...topics, ...topicNames.map((name) => ({ name, topicId: NO_TOPIC_ID }))];
  const hasIds = topics.some(({ name }) => name === null);
  // Catch up with the leader before resolving topic ids to names. If a topic was deleted and recreated, a lagging
  // server would still resolve the old id, and mistake the new topic for the requested one.
  const isCurrent = hasIds && (await call.catchUp());
  const items = await mapElements(call, asked, (topic) => ({ name: keyOf(topic, call), topic }));
  const shown = new Map<string, Asked>();
  for (const { name: key, topic } of items) {
    const earlier = shown.get(key) ?? topic;
    const { topicId } = topic.topicId === NO_TOPIC_ID ? earlier : topic;
    shown.set(key, { name: topic.name ?? earlier.name, topicId });
  }
  const outcomes = await attemptEach(call, items, async ({ topic }) => {
    if ((topic.name === null) === (topic.topicId === NO_TOPIC_ID)) {
      throw rejection(
        KAFKA_ERROR.invalidRequest,
        "specify either a topic name or a topic id, but not both",
      );
    }
    const name = topic.name ?? nameOf(topic.topicId, call, isCurrent);
    checkMayChange(call, name);
    if (!isTopicName(name)) throw unknownTopic(name);
    const topicId = call.topicId(name);
    // For a deletion by id, also send the topic's internal id (`topicEpoch`). If the topic is deleted and recreated
    // before the leader handles the request, the name alone would select the new topic.
    const topicEpoch = topic.name === null ? call.topics.named(name)?.id : undefined;
    await call.services.control.ask(
      "DeleteTopic",
      { name, topicEpoch },
      call.access(),
      undefined,
      call.sender,
    );
    return { deleted: { name, topicId } };
  });
  await call.catchUp();
  return {
    responses: await mapElements(call, outcomes, ({ name, deleted, errorCode, errorMessage }) => ({
      ...(deleted ?? (shown.get(name) as Asked)),
      errorCode,
      errorMessage,
    })),
  };
}

/**
 * Returns the key for detecting that a request lists a topic twice. A topic normally has the same key whether it is
 * listed by name or by id. The keys differ if the client may not access the topic, because a duplicate error would
 * reveal which name belongs to the id.
 */
function keyOf({ name, topicId }: Asked, call: KafkaCall): string {
  if (name !== null) return `${topicId}/${name}`;
  const known = call.topicWithId(topicId);
  const isShown = known !== undefined && call.access()?.allows(known) !== false;
  return isShown ? `${NO_TOPIC_ID}/${known}` : topicId;
}

/** Throws unless the client may delete the topic. The errors never reveal the topic's name. */
function nameOf(topicId: string, call: KafkaCall, isCurrent: boolean): string {
  if (!isCurrent) throw new ProglogError("NOT_LEADER", "this server cannot reach the leader");
  const name = call.topicWithId(topicId);
  if (name === undefined) throw rejection(KAFKA_ERROR.unknownTopicId, "no topic has this id");
  checkMayAdminister(call, name, "this topic");
  return name;
}
