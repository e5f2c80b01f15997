/** Connects `client.queue()` to the browser client. */
import { ProglogError, rejected } from "#base";
import { jsonText, type QueuePorts } from "#clients/core";
import { jobPorts } from "./administration.ts";
import { workerPorts } from "./consumer.ts";
import type { Endpoint } from "./endpoint.ts";

export function queuePorts(endpoint: Endpoint, records: QueuePorts["records"]): QueuePorts {
  return {
    ...jobPorts(endpoint),
    worker: workerPorts(endpoint),
    records,
    // This client has no `close`.
    track: (append) => append,
    codecOf(schema) {
      if (schema !== undefined) {
        throw rejected('the browser client has no "schema" option: validate the data yourself');
      }
      const encoder = new TextEncoder();
      const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
      return {
        encode: (data) => encoder.encode(jsonOf(data)),
        decode: (bytes) => JSON.parse(decoder.decode(bytes)) as unknown,
        headersOf: (given) => given,
      };
    },
  };
}

function jsonOf(data: unknown): string {
  try {
    return jsonText(data);
  } catch (error) {
    throw rejected(`not sent: ${ProglogError.from(error).message}`);
  }
}
