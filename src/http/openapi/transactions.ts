/** The part of the OpenAPI document about transactions. */
import { complete, inQuery, json, NOT_APPENDED, operation, ref, WHOLE } from "./parts.ts";
import type { Json } from "./parts.ts";

const transaction = complete({
  transactional_id: { type: "string" },
  owner: { description: "The subject; empty if clients have no names.", type: "string" },
  producer_id: WHOLE,
  producer_epoch: WHOLE,
  first_index: { description: "Tells it apart from other transactions of its id.", ...WHOLE },
  age_ms: WHOLE,
  timeout_ms: WHOLE,
  has_offsets: { description: "It will commit offsets of a group.", type: "boolean" },
  partition_count: { description: "The partitions in which it has records.", ...WHOLE },
  partitions: {
    description: "The first few of them.",
    type: "array",
    items: complete({
      topic: { type: "string" },
      partition: WHOLE,
      first_offset: { description: "Readers stop here while it is open.", ...WHOLE },
    }),
  },
});

export const TRANSACTION_SCHEMAS: Json = {
  HeldBack: {
    description:
      "Offsets with committed records behind an open transaction, in at most 32 partitions.",
    type: "array",
    items: complete({ partition: WHOLE, from: WHOLE, to: WHOLE }),
  },
  Transactions: complete({
    transactions: { description: "The oldest first.", type: "array", items: transaction },
    total: { description: "Including those beyond the limit.", ...WHOLE },
  }),
  AbortTransactionRequest: {
    type: "object",
    required: ["transactional_id"],
    properties: {
      transactional_id: { type: "string" },
      first_index: { description: "Abort only this transaction of the id.", ...ref("WholeNumber") },
    },
    additionalProperties: false,
  },
  AbortTransactionResponse: complete({
    aborted: { description: "False if that transaction was not open.", type: "boolean" },
  }),
};

const LEADER_ERRORS = { 504: "The leader did not answer in time." };

const listTransactions = operation("listTransactions", {
  tag: "Transactions",
  summary: "List the open transactions",
  parameters: [
    inQuery("topic", "Only those with records in this topic.", { type: "string" }),
    inQuery("limit", "At most this number of transactions.", ref("Offset")),
  ],
  content: json("Transactions"),
  errors: { ...LEADER_ERRORS, 404: "There is no such topic." },
});

const abortTransaction = operation("abortTransaction", {
  tag: "Transactions",
  summary: "Abort an open transaction, and fence its producer",
  requestBody: { required: true, content: json("AbortTransactionRequest") },
  content: json("AbortTransactionResponse"),
  errors: { ...LEADER_ERRORS, 413: "The body is too large." },
  errorHeaders: NOT_APPENDED,
});

export const TRANSACTION_PATHS: Json = {
  "/v1/transactions": { get: listTransactions },
  "/v1/transactions/abort": { post: abortTransaction },
};
