/** Creates the topic in which a queue's group stores its outcomes. */
import { notesOfCreation, outcomesTopicOf } from "#base";
import type { Group } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { Dependencies } from "../options.ts";

/** Resolves with the id of the group's outcomes topic, which it creates if necessary. The group need not exist yet. */
export async function openOutcomeTopic(
  { topics, changeTopic, clock }: Dependencies,
  group: Pick<Group, "name" | "topic" | "owner">,
): Promise<number> {
  const name = outcomesTopicOf(group);
  if (topics.named(name) === undefined) {
    const settings = notesOfCreation(group.owner, clock.now());
    await changeTopic({ kind: "create", name, settings, creator: group.owner }).catch(
      (caught: unknown) => {
        if (failureOf(caught).code !== "TOPIC_EXISTS") throw caught;
      },
    );
    await topics.readBarrier();
  }
  return topics.named(name)?.id ?? 0;
}
