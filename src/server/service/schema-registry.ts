import type { CallSchemaRegistryRequest, CallSchemaRegistryResponse, Sender } from "#base";
import type { CallAccess } from "./access/call-access.ts";

/** Confluent's Schema Registry REST API. HTTP serves its routes directly, and gRPC tunnels them through one method. */
export interface RegistryControl {
  /**
   * Handles one request, and checks the caller's permissions for the schema subjects in it. Errors that the Schema
   * Registry API defines are returned as responses. Any other error, such as `PERMISSION_DENIED` or `UNAVAILABLE`,
   * rejects the promise.
   */
  call(
    request: CallSchemaRegistryRequest,
    access: CallAccess | undefined,
    signal?: AbortSignal,
    sender?: Sender,
  ): Promise<CallSchemaRegistryResponse>;
}
