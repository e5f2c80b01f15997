/** What the requests for lists and descriptions share. */
import { checkTopicName, limits, renamedKeys } from "../base/index.ts";
import type { SignalOptions } from "./endpoint.ts";
import { type Json, unreadable } from "./record-json.ts";

export interface PageOptions extends SignalOptions {
  /** Only names that begin with this. */
  readonly prefix?: string | undefined;
  /** Only names that come after this one: the last of the previous page. */
  readonly after?: string | undefined;
  /** Default: as many as the server allows. */
  readonly limit?: number | undefined;
}

export function pagePath(route: string, { prefix = "", after, limit }: PageOptions): string {
  const query = new URLSearchParams({ prefix });
  if (after !== undefined) query.set("after", after);
  if (limit !== undefined) query.set("limit", String(limit));
  return `${route}?${query.toString()}`;
}

/** The values of the parameter `topics`, for as many requests as the names need. */
export function topicLists(topics: readonly string[]): string[] {
  for (const name of topics) checkTopicName(name);
  const lists: string[] = [];
  for (let at = 0; at < topics.length; at += limits.topicsNamedMax) {
    lists.push(topics.slice(at, at + limits.topicsNamedMax).join());
  }
  return lists;
}

/** With the keys in camel case. Without the field `required`, another program has answered. */
export function answerOf(json: Json, required: string): unknown {
  if (json[required] === undefined) throw unreadable();
  return renamedKeys(json, (key) =>
    key.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
  );
}
