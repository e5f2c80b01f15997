/** Codecs for KafkaJS, which has only gzip. They only compress. */
import { encodeLz4 } from "../../src/storage/compression/lz4-encoder.ts";
import { asSnappy, asZstd } from "../support/compressed.ts";

/** By their numbers in Kafka's protocol. */
export const ENCODERS: Readonly<Record<number, (bytes: Uint8Array) => Uint8Array>> = {
  2: asSnappy,
  3: encodeLz4,
  4: asZstd,
};
