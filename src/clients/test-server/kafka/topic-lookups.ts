/** Tracks Metadata requests for missing topics, to detect misspelt subscriptions. */
import type { KafkaCall, MetadataRequest } from "#protocols/kafka";
import type { Topics } from "#server/service";
import { remember } from "./recent.ts";

/** The sender of a request. */
export interface Requester {
  readonly clientId: string;
  readonly client: { readonly isConnected: boolean };
}

export class TopicLookups {
  /** The ids of auto-created topics, by name. */
  readonly #autoCreated = new Map<string, number>();
  /** Maps the name of each missing topic to the client that most recently requested its metadata. */
  readonly #failed = new Map<string, Requester>();

  async watch<T>(request: MetadataRequest, call: KafkaCall, respond: () => Promise<T>): Promise<T> {
    const { topics, clientId, connection } = call;
    const names = request.topics?.flatMap(({ name }) => name || []) ?? [];
    const missing = names.filter((name) => topics.named(name) === undefined);
    const response = await respond();
    for (const name of missing) {
      const created = topics.named(name);
      if (created === undefined) {
        remember(this.#failed, name, { clientId, client: connection.client });
      } else {
        remember(this.#autoCreated, name, created.id);
      }
    }
    return response;
  }

  isAutoCreated(topics: Topics, name: string): boolean {
    const id = this.#autoCreated.get(name);
    return id !== undefined && id === topics.named(name)?.id;
  }

  /** Returns the missing topics whose metadata was requested by a client that has this id and is still connected. */
  failedFor(clientId: string): string[] {
    return [...this.#failed]
      .filter(([, requester]) => requester.clientId === clientId && requester.client.isConnected)
      .map(([name]) => name);
  }
}
