import type {
  GossipStatus,
  IncomingQuery,
  KeyOperation,
  KeyReport,
  Member,
  MembershipEvent,
  QueryReply,
  QueryOptions,
  Tags,
} from "#cluster/gossip";

/** The gossip membership operations that RPC clients, such as the `serf` CLI, can invoke. */
export interface IpcMembership {
  readonly name: string;
  readonly tags: Tags;
  readonly isEncrypted: boolean;
  readonly keyQueries: {
    run(
      operation: KeyOperation,
      key: Uint8Array | undefined,
      membersCount: number,
      signal?: AbortSignal,
    ): Promise<KeyReport>;
  };
  members(): readonly Member[];
  status(): GossipStatus;
  subscribe(listener: (event: MembershipEvent) => void): () => void;
  joinOnce(addresses: readonly string[], options: { ignoreOld?: boolean }): Promise<number>;
  leave(): Promise<void>;
  setTags(tags: Tags): void;
  userEvent(name: string, payload: Uint8Array, coalesce: boolean): void;
  query(options: QueryOptions, signal?: AbortSignal): AsyncIterable<QueryReply>;
  respond(query: IncomingQuery, payload: Uint8Array): void;
  forceLeave(name: string, prune: boolean): boolean;
}
