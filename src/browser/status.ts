/** What a server reports about itself, and about the permissions of the page. */
import type { ClientPermissions, OpenTransactions, ServerStatus } from "../base/index.ts";
import { answerOf, topicLists } from "./answers.ts";
import { bodyOf, type Endpoint, type SignalOptions } from "./endpoint.ts";

export interface PermissionsOptions extends SignalOptions {
  /** The topics to ask about. They need not exist. */
  readonly topics?: readonly string[] | undefined;
}

export async function status(endpoint: Endpoint, { signal }: SignalOptions): Promise<ServerStatus> {
  return answerOf(await endpoint.get("/v1/status", signal, bodyOf), "members") as ServerStatus;
}

export async function permissions(
  endpoint: Endpoint,
  { topics = [], signal }: PermissionsOptions,
): Promise<ClientPermissions> {
  const ask = async (list: string): Promise<ClientPermissions> => {
    const json = await endpoint.get(`/v1/permissions?topics=${list}`, signal, bodyOf);
    return answerOf(json, "topics") as ClientPermissions;
  };
  const [list = "", ...others] = topicLists(topics);
  const first = await ask(list);
  const all = [...first.topics];
  for (const other of others) all.push(...(await ask(other)).topics);
  return { ...first, topics: all };
}

export interface TransactionsOptions extends SignalOptions {
  /** Only transactions with records in this topic, and only its partitions. */
  readonly topic?: string | undefined;
  /** Default: as many as the server allows. */
  readonly limit?: number | undefined;
}

export async function openTransactions(
  endpoint: Endpoint,
  { topic = "", limit = 0, signal }: TransactionsOptions,
): Promise<OpenTransactions> {
  const query = new URLSearchParams({ topic, limit: String(limit) });
  const json = await endpoint.get(`/v1/transactions?${query.toString()}`, signal, bodyOf);
  return answerOf(json, "transactions") as OpenTransactions;
}
