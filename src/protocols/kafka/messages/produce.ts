/** Produce and InitProducerId: append record batches, with producer ids for deduplication. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

/**
 * Versions 0 to 2 carry a record format that no current client uses. The server still advertises these versions,
 * because librdkafka requires it to. It decodes such a request only to respond with an error.
 */
const produce = {
  key: 0,
  name: "Produce",
  min: 0,
  max: 13,
  flexibleFrom: 9,
  request: {
    transactionalId: { type: "string", since: 3, nullableSince: 3, default: null },
    acks: "int16",
    timeoutMs: "int32",
    topicData: {
      array: {
        name: { type: "string", until: 12 },
        topicId: { type: "uuid", since: 13, default: "00000000-0000-0000-0000-000000000000" },
        partitionData: {
          array: { index: "int32", records: { type: "records", nullableSince: 0 } },
        },
      },
    },
  },
  response: {
    responses: {
      array: {
        name: { type: "string", until: 12 },
        topicId: { type: "uuid", since: 13 },
        partitionResponses: {
          array: {
            index: "int32",
            errorCode: "int16",
            baseOffset: "int64",
            logAppendTimeMs: { type: "int64", since: 2, default: -1 },
            logStartOffset: { type: "int64", since: 5, default: -1 },
            recordErrors: {
              array: {
                batchIndex: "int32",
                batchIndexErrorMessage: { type: "string", nullableSince: 8, default: null },
              },
              since: 8,
              default: [],
            },
            errorMessage: { type: "string", since: 8, nullableSince: 8, default: null },
          },
        },
      },
    },
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
  },
} as const;

const initProducerId = {
  key: 22,
  name: "InitProducerId",
  min: 0,
  max: 5,
  flexibleFrom: 2,
  request: {
    transactionalId: { type: "string", nullableSince: 0 },
    transactionTimeoutMs: "int32",
    producerId: { type: "int64", since: 3, default: -1 },
    producerEpoch: { type: "int16", since: 3, default: -1 },
  },
  response: {
    throttleTimeMs: { type: "int32", default: 0 },
    errorCode: "int16",
    producerId: { type: "int64", default: -1 },
    producerEpoch: "int16",
  },
} as const;

export const PRODUCE: Api<typeof produce> = api(produce);
export const INIT_PRODUCER_ID: Api<typeof initProducerId> = api(initProducerId);
