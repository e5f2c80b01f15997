import { rejected } from "../errors.ts";
import { describeValue } from "../input/describe-value.ts";
import { consumerNameCharsMax } from "../limits.ts";

const NAME = /^[A-Za-z0-9_-]+$/;

export function checkConsumerName(group: string): void {
  if (typeof group !== "string") {
    throw rejected(`the group name must be a string, not ${describeValue(group)}`);
  }
  if (NAME.test(group) && group.length <= consumerNameCharsMax) return;
  throw rejected(
    `${describeValue(group)} is not a valid group name: use 1 to ${consumerNameCharsMax} characters from A-Z, a-z, 0-9, "_" and "-"`,
  );
}
