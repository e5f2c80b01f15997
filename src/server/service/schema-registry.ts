import type { CallSchemaRegistryRequest, CallSchemaRegistryResponse } from "#base";
import type { CallAccess } from "./access/call-access.ts";

/** Confluent's Schema Registry REST API. HTTP serves its routes directly, and gRPC tunnels them through one method. */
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
