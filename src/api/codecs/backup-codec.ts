/** The messages of `cluster.v1.Backups`. */
import { invalid } from "#base";
import type { Messages } from "#api/methods";
import { codecOf } from "./messages/codec.ts";

export type BackupRequest =
  | { readonly kind: "barrier"; readonly featureLevelMax?: number }
  | { readonly kind: "cursor"; readonly index: number }
  | { readonly kind: "pack"; readonly fromIndex: number; readonly lastIndex: number };

/** The state of a server's log, including every write that was acknowledged before the backup request. */
export type BackupState = Messages["BackupState"];

/** A backup's position in the log: an entry's index and offset, plus the term and append time of the entry before. */
export type BackupCursor = Messages["BackupCursor"];

export type BackupResponse =
  | { readonly kind: "state"; readonly state: BackupState }
  | { readonly kind: "cursor"; readonly cursor: BackupCursor | undefined }
  | { readonly kind: "chunk"; readonly bytes: Uint8Array }
  | { readonly kind: "packEnd" };

const REQUEST = codecOf("BackupRequest");
const RESPONSE = codecOf("BackupResponse");

export function encodeBackupRequest(request: BackupRequest): Buffer {
  switch (request.kind) {
    case "barrier":
      return REQUEST.encode({
        request: { case: "barrier", value: true },
        featureLevelMax: request.featureLevelMax ?? 0,
      });
    case "cursor":
      return REQUEST.encode({ request: { case: "cursorAt", value: request.index } });
    case "pack":
      return REQUEST.encode({ request: { case: "pack", value: request } });
  }
}

export function decodeBackupRequest(bytes: Uint8Array): BackupRequest {
  const { request, featureLevelMax } = REQUEST.decode(bytes);
  switch (request?.case) {
    case "barrier":
      return { kind: "barrier", featureLevelMax };
    case "cursorAt":
      return { kind: "cursor", index: request.value };
    case "pack":
      return { kind: "pack", ...request.value };
    case undefined:
      throw invalid("the request must set one of barrier, cursor_at or pack");
  }
}

export function encodeBackupResponse(response: BackupResponse): Buffer {
  switch (response.kind) {
    case "state":
      return RESPONSE.encode({ response: { case: "state", value: response.state } });
    case "cursor":
      return RESPONSE.encode({ response: { case: "cursor", value: response.cursor ?? {} } });
    case "chunk":
      return RESPONSE.encode({ response: { case: "chunk", value: response.bytes } });
    case "packEnd":
      return RESPONSE.encode({ response: { case: "packEnd", value: true } });
  }
}

/** Decodes a backup response. The data of a `chunk` response is not copied: it shares memory with `bytes`. */
export function decodeBackupResponse(bytes: Uint8Array): BackupResponse {
  const { response } = RESPONSE.decode(bytes);
  switch (response?.case) {
    case "state":
      return { kind: "state", state: response.value };
    case "cursor":
      return { kind: "cursor", cursor: response.value.index === 0 ? undefined : response.value };
    case "chunk":
      return { kind: "chunk", bytes: response.value };
    case "packEnd":
      return { kind: "packEnd" };
    case undefined:
      throw invalid("the server sent an unknown type of backup response");
  }
}
