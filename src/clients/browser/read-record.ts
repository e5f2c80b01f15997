import { offsetOutOfRange, type TopicPartition } from "#base";
import type { Endpoint } from "./endpoint.ts";
import { errorOfBody } from "./http-error.ts";
import { asObject, parseJson, type ReadRecord, recordFromJson } from "./record-json.ts";

/** Reads the record at an offset, or the next one. `parameters` must be empty or have the form `&a=1&b=2`. */
export function readRecord(
  endpoint: Endpoint,
  from: TopicPartition,
  offset: number,
  parameters: string,
  signal: AbortSignal | undefined,
): Promise<ReadRecord> {
  return endpoint.get(
    `/v1/records?offset=${offset}&limit=1${parameters}`,
    signal,
    async (response) => {
      const text = await response.text();
      if (text === "") throw offsetOutOfRange(offset);
      const json = asObject(parseJson(text));
      // If the read failed after the server had sent a success status, the error is in the response body.
      if ("error" in json) throw errorOfBody(json);
      return recordFromJson(json, from);
    },
  );
}
