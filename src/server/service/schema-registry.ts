import type { CallSchemaRegistryRequest, CallSchemaRegistryResponse } from "#base";
import type { CallAccess } from "./access/call-access.ts";

/** Confluent's REST API for schemas. HTTP has its routes, and gRPC carries them in one method. */
export interface RegistryControl {
  /**
   * Checks the permissions for the subjects of the request. Errors that the API defines are returned as responses; the
   * call rejects with all others, such as `PERMISSION_DENIED` and `UNAVAILABLE`.
   */
  call(
    request: CallSchemaRegistryRequest,
    access: CallAccess | undefined,
    signal?: AbortSignal,
  ): Promise<CallSchemaRegistryResponse>;
}
