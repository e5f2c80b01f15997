/** The messages of `cluster.v1.Backups`. */
import { invalid } from "#base";
import { decode, encode } from "./messages.ts";
import { lengthDelimitedSize, ProtoWriter } from "./protobuf.ts";
import * as wire from "./schemas.ts";

const CHUNK_FIELD = 3;

export type BackupRequest =
  | { readonly kind: "barrier" }
  | { readonly kind: "cursor"; readonly index: number }
  | { readonly kind: "pack"; readonly fromIndex: number; readonly lastIndex: number };

/** A server's log after a read barrier. */
export interface BackupState {
  readonly clusterId: string;
  readonly featureLevel: number;
  readonly firstIndex: number;
  readonly commitIndex: number;
}

/** The index and offset of an entry, with the term and time of the one before it. */
export interface BackupCursor {
  readonly index: number;
  readonly offset: number;
  readonly term: number;
  readonly appendedAt: number;
}

export type BackupResponse =
  | { readonly kind: "state"; readonly state: BackupState }
  | { readonly kind: "cursor"; readonly cursor: BackupCursor | undefined }
  | { readonly kind: "chunk"; readonly bytes: Uint8Array }
  | { readonly kind: "packEnd" };

export function encodeBackupRequest(request: BackupRequest): Buffer {
  const schema = wire.BackupRequestSchema;
  switch (request.kind) {
    case "barrier":
      return encode(schema, { request: { case: "barrier", value: true } });
    case "cursor":
      return encode(schema, { request: { case: "cursorAt", value: request.index } });
    case "pack":
      return encode(schema, { request: { case: "pack", value: request } });
  }
}

export function decodeBackupRequest(bytes: Uint8Array): BackupRequest {
  const { request } = decode(wire.BackupRequestSchema, bytes);
  switch (request.case) {
    case "barrier":
      return { kind: "barrier" };
    case "cursorAt":
      return { kind: "cursor", index: request.value };
    case "pack":
      return { kind: "pack", ...request.value };
    case undefined:
      throw invalid("the request needs barrier, cursor_at or pack");
  }
}

export function encodeBackupResponse(response: BackupResponse): Buffer {
  const schema = wire.BackupResponseSchema;
  switch (response.kind) {
    case "state":
      return encode(schema, { response: { case: "state", value: response.state } });
    case "cursor": {
      const value = { ...response.cursor, appendedAtMs: response.cursor?.appendedAt };
      return encode(schema, { response: { case: "cursor", value } });
    }
    case "chunk": {
      // The generated code would copy the chunk twice.
      const writer = new ProtoWriter(lengthDelimitedSize(CHUNK_FIELD, response.bytes.length));
      writer.bytesField(CHUNK_FIELD, response.bytes);
      return writer.finish();
    }
    case "packEnd":
      return encode(schema, { response: { case: "packEnd", value: true } });
  }
}

/** A chunk is a view of `bytes`. */
export function decodeBackupResponse(bytes: Uint8Array): BackupResponse {
  const { response } = decode(wire.BackupResponseSchema, bytes);
  switch (response.case) {
    case "state":
      return { kind: "state", state: response.value };
    case "cursor": {
      const { index, offset, term, appendedAtMs } = response.value;
      const cursor = { index, offset, term, appendedAt: appendedAtMs };
      return { kind: "cursor", cursor: cursor.index === 0 ? undefined : cursor };
    }
    case "chunk":
      return { kind: "chunk", bytes: response.value };
    case "packEnd":
      return { kind: "packEnd" };
    case undefined:
      throw invalid("the response is of an unknown kind");
  }
}
