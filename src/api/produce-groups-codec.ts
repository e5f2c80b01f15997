/** Codecs of ProduceGroups: several requests of Produce in one message, and their results. */
import { Metadata } from "@grpc/grpc-js";
import { ProglogError } from "../base/index.ts";
import { fromServiceError, NOT_APPENDED_HEADER, STATUS_DETAILS_HEADER } from "./error-details.ts";
import type { ServiceStatus } from "./error-details.ts";
import * as limits from "./limits.ts";
import { lengthDelimitedSize, ProtoReader, ProtoWriter, varintFieldSize } from "./protobuf.ts";

/** `Part` is a request or a result. */
export interface Group<Part> {
  readonly id: number;
  readonly parts: readonly Part[];
}

/** Each request is an encoded ProduceRequest. */
export function encodeProduceGroup({ id, parts }: Group<Uint8Array>): Buffer {
  return encodeParts(id, parts);
}

/**
 * The requests are views of the message and are not decoded. Throws `INVALID_ARGUMENT` if the
 * message is malformed or has more than `limits.produceGroupMax` requests.
 */
export function decodeProduceGroup(bytes: Uint8Array): Group<Uint8Array> {
  return decodeParts(bytes);
}

/** The result of a request: the encoded ProduceResponse, or the status of the error. */
export type ProduceResult = Uint8Array | ServiceStatus;

export function encodeProduceGroupResult({ id, parts }: Group<ProduceResult>): Buffer {
  return encodeParts(id, parts.map(encodeResult));
}

export function decodeProduceGroupResult(bytes: Uint8Array): Group<Uint8Array | ProglogError> {
  const { id, parts } = decodeParts(bytes);
  return { id, parts: parts.map(decodeResult) };
}

function encodeParts(id: number, parts: readonly Uint8Array[]): Buffer {
  let size = varintFieldSize(1, id);
  for (const part of parts) size += lengthDelimitedSize(2, part.length);
  const writer = new ProtoWriter(size);
  writer.varintField(1, id);
  for (const part of parts) writer.bytesField(2, part);
  return writer.finish();
}

function decodeParts(bytes: Uint8Array): Group<Uint8Array> {
  let id = 0;
  const parts: Uint8Array[] = [];
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) id = reader.safeUint64("id");
    else if (reader.field === 2) parts.push(reader.bytes());
    else reader.skip();
    if (parts.length > limits.produceGroupMax) {
      const message = `the group has too many requests: at most ${limits.produceGroupMax} are allowed`;
      throw new ProglogError("INVALID_ARGUMENT", message);
    }
  }
  return { id, parts };
}

function encodeResult(result: ProduceResult): Buffer {
  if (result instanceof Uint8Array) {
    const writer = new ProtoWriter(lengthDelimitedSize(1, result.length));
    writer.bytesField(1, result);
    return writer.finish();
  }
  const status = result.metadata.get(STATUS_DETAILS_HEADER)[0] as Buffer;
  const notAppended = Number(result.metadata.get(NOT_APPENDED_HEADER).length > 0);
  const writer = new ProtoWriter(
    lengthDelimitedSize(2, status.length) + varintFieldSize(3, notAppended),
  );
  writer.bytesField(2, status);
  writer.varintField(3, notAppended);
  return writer.finish();
}

function decodeResult(bytes: Uint8Array): Uint8Array | ProglogError {
  let response: Uint8Array | undefined;
  let status: Uint8Array | undefined;
  let notAppended = false;
  const reader = new ProtoReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) response = reader.bytes();
    else if (reader.field === 2) status = reader.bytes();
    else if (reader.field === 3) notAppended = reader.bool();
    else reader.skip();
  }
  return status === undefined ? (response ?? new Uint8Array()) : errorOf(status, notAppended);
}

function errorOf(status: Uint8Array, notAppended: boolean): ProglogError {
  let code = 0;
  let details = "";
  const reader = new ProtoReader(status);
  while (reader.next()) {
    if (reader.field === 1) code = reader.uint32();
    else if (reader.field === 2) details = reader.text();
    else reader.skip();
  }
  const metadata = new Metadata();
  metadata.set(STATUS_DETAILS_HEADER, Buffer.from(status));
  if (notAppended) metadata.set(NOT_APPENDED_HEADER, "1");
  return fromServiceError({ code, details, metadata });
}
