/** The messages of `cluster.v1.Backups`. */
import { ProglogError } from "../base/index.ts";
import { decode, encode, safe } from "./messages.ts";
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
      return encode(schema, { request: { case: "cursorAt", value: BigInt(request.index) } });
    case "pack": {
      const value = { fromIndex: BigInt(request.fromIndex), lastIndex: BigInt(request.lastIndex) };
      return encode(schema, { request: { case: "pack", value } });
    }
  }
}

export function decodeBackupRequest(bytes: Uint8Array): BackupRequest {
  const { request } = decode(wire.BackupRequestSchema, bytes);
  switch (request.case) {
    case "barrier":
      return { kind: "barrier" };
    case "cursorAt":
      return { kind: "cursor", index: safe(request.value, "cursor_at") };
    case "pack":
      return {
        kind: "pack",
        fromIndex: safe(request.value.fromIndex, "from_index"),
        lastIndex: safe(request.value.lastIndex, "last_index"),
      };
    case undefined:
      throw new ProglogError("INVALID_ARGUMENT", "the request needs barrier, cursor_at or pack");
  }
}

export function encodeBackupResponse(response: BackupResponse): Buffer {
  const schema = wire.BackupResponseSchema;
  switch (response.kind) {
    case "state": {
      const { clusterId, featureLevel, firstIndex, commitIndex } = response.state;
      const indexes = { firstIndex: BigInt(firstIndex), commitIndex: BigInt(commitIndex) };
      const value = { clusterId, featureLevel, ...indexes };
      return encode(schema, { response: { case: "state", value } });
    }
    case "cursor": {
      const { index = 0, offset = 0, term = 0, appendedAt = 0 } = response.cursor ?? {};
      const position = { index: BigInt(index), offset: BigInt(offset), term: BigInt(term) };
      const value = { ...position, appendedAtMs: BigInt(appendedAt) };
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
    case "state": {
      const { clusterId, featureLevel } = response.value;
      const firstIndex = safe(response.value.firstIndex, "first_index");
      const commitIndex = safe(response.value.commitIndex, "commit_index");
      return { kind: "state", state: { clusterId, featureLevel, firstIndex, commitIndex } };
    }
    case "cursor": {
      const cursor = {
        index: safe(response.value.index, "index"),
        offset: safe(response.value.offset, "offset"),
        term: safe(response.value.term, "term"),
        appendedAt: safe(response.value.appendedAtMs, "appended_at_ms"),
      };
      return { kind: "cursor", cursor: cursor.index === 0 ? undefined : cursor };
    }
    case "chunk":
      return { kind: "chunk", bytes: response.value };
    case "packEnd":
      return { kind: "packEnd" };
    case undefined:
      throw new ProglogError("INVALID_ARGUMENT", "the response is of an unknown kind");
  }
}
