import type { VNode } from "preact";
import type { ClientPermissions } from "../../base/index.ts";
import type { TopicInfo } from "../../browser/index.ts";
import { plural } from "../kit/index.ts";

export interface RecordsProps {
  /** Loaded again every two seconds. */
  readonly topic: TopicInfo;
  readonly may: ClientPermissions["topics"][number];
}

/** The records of one topic, below the header and the tabs of its page. */
export function Records({ topic }: RecordsProps): VNode {
  const count = topic.partitions.reduce((sum, { lowest, next }) => sum + next - lowest, 0);
  return <p>{plural(count, "record")}</p>;
}
