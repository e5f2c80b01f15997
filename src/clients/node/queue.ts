/** Connects `client.queue()` to the Node client and its codecs. */
import type { QueuePorts, QueueSettings } from "#clients/core";
import type { Calls } from "./calls.ts";
import { Topic } from "./topic.ts";
import { jobPorts } from "./topics/administration.ts";
import { type Codec, codecOf, json } from "./typed/codec.ts";
import { headersOf } from "./typed/registered-codec.ts";
import { encodeOrThrow } from "./typed/typed-log.ts";

/** The options of `client.queue()`. */
export interface QueueOptions<Input = unknown, Output = Input> extends QueueSettings {
  /**
   * Validates each job's data when it is added and when it is read. It is the codec that `typed()` takes, such as
   * `json(zodSchema)`.
   * @defaultValue JSON without validation
   */
  readonly schema?: Codec<Input, Output> | undefined;
}

export function queuePorts(calls: Calls): QueuePorts {
  return {
    worker: calls.consumers.ports,
    track: (append) => calls.buffered.track(append),
    records: (log, options) => new Topic(calls, { log, partition: 0 }).records(options),
    codecOf(schema = json()) {
      const codec = codecOf(schema as Codec<never, unknown>);
      return {
        // A key of null allows data that looks like a record.
        encode: (data) => encodeOrThrow(codec, data as never, null),
        decode: (bytes) => codec.decode(bytes),
        headersOf: (given) => headersOf(codec, given),
      };
    },
    ...jobPorts(calls),
  };
}
