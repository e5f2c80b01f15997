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
  /** By topic: the latest client that did not find it. */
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

  /** The topics that connected clients with this id have not found. */
  failedFor(clientId: string): string[] {
    return [...this.#failed]
      .filter(([, requester]) => requester.clientId === clientId && requester.client.isConnected)
      .map(([name]) => name);
  }
}
