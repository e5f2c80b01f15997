/** The methods of `cluster.v1` for the transactions of Kafka's producers. */
import type { AbortTransaction, OpenTransactions } from "../base/index.ts";
import * as wire from "./schemas.ts";
import { decode, encode, safe } from "./messages.ts";
import type { MethodRow } from "./messages.ts";

export interface ListTransactionsRequest {
  /** Only transactions with records in this topic, and only its partitions. Empty: all. */
  readonly inTopic: string;
  /** 0: as many as the server allows. */
  readonly limit: number;
}

/** The request and the response of each method. */
export interface TransactionMethods {
  ListTransactions: {
    readonly request: ListTransactionsRequest;
    readonly response: OpenTransactions;
  };
  /** `aborted` is false if that transaction was not open. */
  AbortTransaction: {
    readonly request: AbortTransaction;
    readonly response: { readonly aborted: boolean };
  };
}

type Rows = {
  readonly [Name in keyof TransactionMethods]: MethodRow<
    TransactionMethods[Name]["request"],
    TransactionMethods[Name]["response"]
  >;
};

export const TRANSACTION_METHODS: Rows = {
  ListTransactions: {
    scope: "cluster",
    changes: false,
    encodeRequest: (request) => encode(wire.ListTransactionsRequestSchema, request),
    decodeRequest: (bytes) => {
      const { inTopic, limit, log } = decode(wire.ListTransactionsRequestSchema, bytes);
      return { inTopic, limit, log };
    },
    encodeResponse: ({ transactions, total }) =>
      encode(wire.ListTransactionsResponseSchema, {
        total,
        transactions: transactions.map((each) => ({
          ...each,
          producerId: BigInt(each.producerId),
          firstIndex: BigInt(each.firstIndex),
          ageMs: BigInt(each.ageMs),
          partitions: each.partitions.map(({ topic, partition, firstOffset }) => ({
            topic,
            partition,
            firstOffset: BigInt(firstOffset),
          })),
        })),
      }),
    decodeResponse: (bytes) => {
      const { transactions, total } = decode(wire.ListTransactionsResponseSchema, bytes);
      return {
        transactions: transactions.map((each) => ({
          transactionalId: each.transactionalId,
          owner: each.owner,
          producerId: safe(each.producerId, "producer_id"),
          producerEpoch: each.producerEpoch,
          firstIndex: safe(each.firstIndex, "first_index"),
          ageMs: safe(each.ageMs, "age_ms"),
          timeoutMs: each.timeoutMs,
          hasOffsets: each.hasOffsets,
          partitionCount: each.partitionCount,
          partitions: each.partitions.map(({ topic, partition, firstOffset }) => ({
            topic,
            partition,
            firstOffset: safe(firstOffset, "first_offset"),
          })),
        })),
        total,
      };
    },
  },
  AbortTransaction: {
    scope: "cluster",
    changes: true,
    encodeRequest: ({ transactionalId, firstIndex = 0, log }) =>
      encode(wire.AbortTransactionRequestSchema, {
        transactionalId,
        firstIndex: BigInt(firstIndex),
        log,
      }),
    decodeRequest: (bytes) => {
      const request = decode(wire.AbortTransactionRequestSchema, bytes);
      const { transactionalId, firstIndex, log } = request;
      return firstIndex === 0n
        ? { transactionalId, log }
        : { transactionalId, log, firstIndex: safe(firstIndex, "first_index") };
    },
    encodeResponse: (response) => encode(wire.AbortTransactionResponseSchema, response),
    decodeResponse: (bytes) => ({
      aborted: decode(wire.AbortTransactionResponseSchema, bytes).aborted,
    }),
  },
};
