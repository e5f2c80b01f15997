import { withFields } from "#base";
import type { ConfigurationMember } from "#base";
import type { ReplicaId } from "#cluster/raft";
import * as limits from "../limits.ts";
import { PeerLink } from "./link.ts";
import type { PeerLinkOptions } from "./link.ts";
import type { PeerMessage } from "./message.ts";

/**
 * The outgoing links to all members of the Raft configuration, and to non-members that have contacted this server and
 * need a response.
 */
export class PeerLinks implements AsyncDisposable {
  readonly #options: PeerLinkOptions;
  readonly #members = new Map<ReplicaId, PeerLink>();
  /** Links to replicas that are not members here, the oldest first. */
  readonly #learned = new Map<ReplicaId, PeerLink>();
  readonly #closing = new Set<Promise<void>>();
  readonly #listeners = new Set<(replicaId: ReplicaId) => void>();
  #isClosed = false;

  constructor(options: Omit<PeerLinkOptions, "onEnded">) {
    const onEnded = (member: ConfigurationMember): void => {
      for (const listener of this.#listeners) listener(member.replicaId);
    };
    this.#options = withFields(options, { onEnded });
  }

  /** Registers a listener for closed data connections. Returns a function that unsubscribes. */
  onEnded(listener: (replicaId: ReplicaId) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Opens links to these members, and closes the links to replicas that are no longer members. */
  connect(members: readonly ConfigurationMember[]): void {
    if (this.#isClosed) return;
    const wanted = new Map(members.map((member) => [member.replicaId, member]));
    for (const [id, link] of this.#members) {
      if (!wanted.has(id)) this.#drop(this.#members, id, link);
    }
    for (const [id, member] of wanted) {
      if (this.#members.has(id)) continue;
      this.#forgetOther(member);
      const known = this.#learned.get(id);
      this.#learned.delete(id);
      this.#members.set(id, known ?? new PeerLink(member, this.#options));
    }
  }

  /**
   * Opens a link to a replica outside this server's Raft configuration, so that this server can respond to it. A
   * joining server needs this to respond to a leader that is not in its configuration yet. Members need it to inform a
   * removed replica of its removal.
   */
  learn(member: ConfigurationMember): void {
    const { replicaId } = member;
    if (this.#isClosed || this.#members.has(replicaId)) return;
    this.#forgetOther(member);
    if (this.#learned.has(replicaId)) return;
    this.#learned.set(replicaId, new PeerLink(member, this.#options));
    const [oldest] = this.#learned;
    if (oldest && this.#learned.size > limits.peersLearnedMax) this.#drop(this.#learned, ...oldest);
  }

  /** Called when a replica has sent a message: if the link is down, reconnects immediately. */
  heard(replicaId: ReplicaId): void {
    (this.#members.get(replicaId) ?? this.#learned.get(replicaId))?.wake();
  }

  /**
   * Call this when a server's address changes. Aborts connection attempts to the old address, and dials the new one.
   */
  moved(name: string): void {
    for (const link of [...this.#members.values(), ...this.#learned.values()]) {
      if (link.member.name === name) link.redial();
    }
  }

  /**
   * Reopens all links after this server's identity has changed, so that the peers receive the new identity in a
   * handshake. Links to members can be outdated too: if the log was prepared from an archive, it already has a Raft
   * configuration before this server joins the cluster.
   */
  renew(): void {
    if (this.#isClosed) return;
    for (const links of [this.#members, this.#learned]) {
      for (const [id, link] of [...links]) {
        this.#drop(links, id, link);
        links.set(id, new PeerLink(link.member, this.#options));
      }
    }
  }

  /**
   * Sends a message without waiting. A message to a replica without a link is dropped. `onLost` is
   * called if the message certainly did not leave this server.
   */
  send(message: PeerMessage, onLost?: () => void, onWritten?: () => void): void {
    const link = this.#members.get(message.to) ?? this.#learned.get(message.to);
    if (link !== undefined) {
      link.send(message, onLost, onWritten);
      return;
    }
    this.#options.observer?.count("peer_messages_dropped_total");
    onLost?.();
  }

  /** Whether both connections to a replica are open. */
  isOpen(replicaId: ReplicaId): boolean {
    return (this.#members.get(replicaId) ?? this.#learned.get(replicaId))?.isOpen === true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const links of [this.#members, this.#learned]) {
      for (const [id, link] of links) this.#drop(links, id, link);
    }
    await Promise.all(this.#closing);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Closes the link to a non-member if it has this replica id but leads to a server with a different name. */
  #forgetOther({ replicaId, name }: ConfigurationMember): void {
    const known = this.#learned.get(replicaId);
    if (known !== undefined && known.member.name !== name) {
      this.#drop(this.#learned, replicaId, known);
    }
  }

  #drop(links: Map<ReplicaId, PeerLink>, id: ReplicaId, link: PeerLink): void {
    links.delete(id);
    const closing: Promise<void> = link.close().finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
  }
}
