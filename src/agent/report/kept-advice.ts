/** What the disk warnings say about the records that groups keep retention from deleting. */
import { isDeadName } from "#base";
import type { GroupBacklog, KeptSurvey } from "#cluster/replica";
import { topicNameCharsMax } from "../../base/limits.ts";
import { size } from "./wording.ts";

/** Names the groups that hold the most bytes. Each sentence begins with a space. */
export function keptText(survey: KeptSurvey | undefined): string {
  const sentences = survey?.largest.map(
    (each) =>
      ` The topic ${each.topic} keeps about ${size(each.bytes, Math.ceil)} ${causeOf(each)}.`,
  );
  return sentences?.join("") ?? "";
}

function causeOf({ topic, group }: GroupBacklog): string {
  if (group === undefined) return "while the consumer groups are not loaded";
  if (group === "") return "because it has no consumer group";
  const name = group.slice(0, topicNameCharsMax);
  return isDeadName(topic) ? `of dead letters for the group ${name}` : `for the group ${name}`;
}

/** Returns undefined unless kept records are the main use of the disk. */
export function keptAdvice(survey: KeptSurvey | undefined): string | undefined {
  const [largest] = survey?.largest ?? [];
  if (largest === undefined || survey?.isMainUse !== true) return undefined;
  const { topic, group } = largest;
  if (isDeadName(topic)) {
    return `Redrive the dead letters that you need, and wait until the group has finished them. Then delete all letters with proglog topic truncate ${topic}. Otherwise, enlarge the disk.`;
  }
  const remedy = group
    ? `Run the consumers of the group ${group.slice(0, topicNameCharsMax)}, and look for stuck records with proglog group describe. If you do not need its jobs, reset the group to the end.`
    : `Start a consumer for the topic ${topic}. If you do not need its records, run proglog topic truncate ${topic}.`;
  return `${remedy} Otherwise, enlarge the disk. Age and size limits delete these records only after they are finished.`;
}
