import type { Api } from "../api.ts";
import * as fetch from "./fetch.ts";
import * as groups from "./groups.ts";
import * as metadata from "./metadata.ts";
import * as modernGroups from "./modern-groups.ts";
import * as offsets from "./offsets.ts";
import * as produce from "./produce.ts";
import * as reassignments from "./reassignments.ts";
import * as sasl from "./sasl.ts";
import * as tools from "./tools.ts";
import * as topics from "./topics.ts";
import * as transactions from "./transactions.ts";
import * as versions from "./versions.ts";

/** The modules that define the APIs. They must export nothing else, because every export is added to `APIS`. */
const FAMILIES: readonly Readonly<Record<string, Api>>[] = [
  fetch,
  groups,
  metadata,
  modernGroups,
  offsets,
  produce,
  reassignments,
  sasl,
  tools,
  topics,
  transactions,
  versions,
];

/** All APIs, ordered by key. */
export const APIS: readonly Api[] = FAMILIES.flatMap((family) => Object.values(family)).sort(
  (a, b) => a.key - b.key,
);

const BY_KEY: ReadonlyMap<number, Api> = new Map(APIS.map((api) => [api.key, api]));

export function findApi(key: number): Api | undefined {
  return BY_KEY.get(key);
}
