/** Explains an error that comes from passing a group's name as a topic, or a topic's name as a group. */
import { ProglogError } from "#base";
import type { ClusterClient } from "#clients/node";
import { namesInWords } from "./output/words.ts";

/** Returns `caught` with a hint, if the missing topic or group exists as the other kind. Never rejects. */
export async function withSwappedName(
  caught: unknown,
  ask: ClusterClient["ask"],
): Promise<unknown> {
  if (!(caught instanceof ProglogError)) return caught;
  // The original error matters more than a failure to look up the name, such as a missing permission.
  const hint = await hintFor(caught, ask).catch(() => undefined);
  if (hint === undefined) return caught;
  const { code, message, details, notAppended } = caught;
  return new ProglogError(code, `${message} (${hint})`, { cause: caught, details, notAppended });
}

async function hintFor(
  { code, details: { topic, group, partition } }: ProglogError,
  ask: ClusterClient["ask"],
): Promise<string | undefined> {
  if (code === "UNKNOWN_GROUP" && group !== undefined) {
    const { readers } = await ask("ListReaders", { topics: [group] });
    const groups = [...new Set(readers.map((reader) => reader.group))];
    if (groups.length === 0 || groups.includes(group)) return undefined;
    return `"${group}" is a topic, which is read by ${namesInWords(groups)}`;
  }
  if (code !== "UNKNOWN_LOG" || topic === undefined || partition !== undefined) return undefined;
  const { topics } = await ask("DescribeGroup", { group: topic });
  const names = topics.map((each) => each.topic);
  if (names.length === 0 || names.includes(topic)) return undefined;
  return `"${topic}" is a group, which reads ${namesInWords(names)}`;
}
