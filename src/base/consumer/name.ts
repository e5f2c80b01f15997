import { rejected } from "../errors.ts";
import { consumerNameCharsMax, topicNameCharsMax } from "../limits.ts";
import { textPrefix } from "../printable.ts";

const NAME = /^[A-Za-z0-9_-]+$/;

export function checkConsumerName(group: string): void {
  const isText = typeof group === "string";
  if (isText && NAME.test(group) && group.length <= consumerNameCharsMax) return;
  const shown = isText ? JSON.stringify(textPrefix(group, topicNameCharsMax)) : String(group);
  throw rejected(
    `${shown} cannot be the name of a group: a name has 1 to ${consumerNameCharsMax} of the characters A-Z, a-z, 0-9, "_" and "-"`,
  );
}
