/** Inflates each repeated field and map that the proto files have in a request. */
import assert from "node:assert/strict";
import { ScalarType } from "@bufbuild/protobuf";
import type { DescField, DescMessage, DescMethod } from "@bufbuild/protobuf";
import * as codecs from "../../../src/api/codecs/index.ts";
import type { ControlMethodName } from "../../../src/api/methods/index.ts";
import { limits } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import { workBudget } from "../../../src/server/service/index.ts";
import { file_cluster_v1_cluster } from "../../support/gen/cluster/v1/cluster_pb.ts";
import { file_log_v1_log } from "../../support/gen/log/v1/log_pb.ts";
import { encodeFields } from "../../../src/api/codecs/protobuf.ts";
import { lengthsOf, repeat } from "./inflation.ts";
import type { Inflated, Length } from "./inflation.ts";

type Decode = (bytes: Buffer) => unknown;

const BYTES_MAX = limits.largeBatchBytesMax;

/** The requests for which the server does more than call `decode<Message>`. */
const DECODERS: Readonly<Record<string, Decode>> = {
  ProduceGroup: (bytes) => codecs.decodeProduceGroup(bytes).parts.map(codecs.decodeProduceRequest),
  ProduceBatchRequest: codecs.splitProduceBatchRequest,
  WaitForJobsRequest: codecs.CONTROL_METHODS.WaitForJobs.decodeRequest,
  WorkRequest: (bytes) => codecs.decodeWorkRequest(bytes, workBudget()),
};

export function* grpcRequests(random: Random): Generator<Inflated, void> {
  const services = [...file_log_v1_log.services, ...file_cluster_v1_cluster.services];
  for (const method of services.flatMap(({ methods }) => methods)) {
    for (const path of pathsIn(method.input, [])) {
      const name = [method, ...path].map((each) => each.name).join(".");
      const decode = decoderOf(method);
      const error = name === "ProduceAll.requests.several" ? /must be the only field/ : undefined;
      for (const lengths of lengthsOf(random, path.filter(isRepeated).length)) {
        yield { name, error, decode: () => decode(Buffer.from(encode(path, lengths))) };
      }
    }
  }
}

function decoderOf({ parent, name, input }: DescMethod): Decode {
  if (parent.typeName === codecs.CLUSTER_SERVICE) {
    return codecs.CONTROL_METHODS[name as ControlMethodName].decodeRequest;
  }
  const decode = DECODERS[input.name] ?? (codecs as Record<string, unknown>)[`decode${input.name}`];
  assert.ok(decode, `add ${input.name} to DECODERS`);
  return decode as Decode;
}

function isRepeated({ fieldKind }: DescField): boolean {
  return fieldKind === "list" || fieldKind === "map";
}

function* pathsIn(message: DescMessage, outer: readonly DescField[]): Generator<DescField[], void> {
  for (const field of message.fields) {
    if (outer.includes(field)) continue;
    const path = [...outer, field];
    if (isRepeated(field)) yield path;
    if (field.message !== undefined) yield* pathsIn(field.message, path);
  }
}

function encode([field, ...inner]: readonly DescField[], lengths: readonly Length[]): Uint8Array {
  assert.ok(field);
  if (!isRepeated(field)) return encodeFields([field.number, encode(inner, lengths)]);
  const [length = 1, ...innerLengths] = lengths;
  if (field.fieldKind === "list" && field.packed) {
    return encodeFields([field.number, repeat(Buffer.of(1), length, BYTES_MAX)]);
  }
  const item = inner.length > 0 ? encode(inner, innerLengths) : smallItem(field);
  return repeat(encodeFields([field.number, item]), length, BYTES_MAX);
}

/** It has its byte fields, because their views take the most memory. */
function smallItem({ message }: DescField): Buffer {
  const fields = message?.fields.filter(({ scalar }) => scalar === ScalarType.BYTES) ?? [];
  return encodeFields(...fields.map(({ number }) => [number, Buffer.of(1)] as const));
}
