import type { ClientSoftware } from "#server/service";
import * as limits from "./limits.ts";

/**
 * Remembers each client's software by source (such as the host) and client id, because some libraries identify
 * themselves only on their first connection.
 */
export class KnownClients {
  /** The least recently used entry is the first. */
  readonly #software = new Map<string, ClientSoftware>();

  /** Remembers and returns `named`. If the connection has named no software, returns the remembered one. */
  identify(source: string, clientId: string, named?: ClientSoftware): ClientSoftware | undefined {
    const key = `${source} ${clientId}`;
    const software = named ?? this.#software.get(key);
    if (software === undefined) return undefined;
    this.#software.delete(key);
    const chars = key.length + software.name.length + software.version.length;
    if (chars <= limits.kafkaKnownClientCharsMax) this.#software.set(key, software);
    if (this.#software.size > limits.kafkaKnownClientsMax) {
      this.#software.delete(this.#software.keys().next().value as string);
    }
    return software;
  }
}
