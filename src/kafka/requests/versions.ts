import type { RequestOf } from "../api.ts";
import { brokerId } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type { API_VERSIONS } from "../messages/index.ts";

/** The error code for a client that expects another server at this address (KIP-1242). */
export function identityError(
  { clusterId, nodeId }: RequestOf<typeof API_VERSIONS>,
  call: KafkaCall,
): number {
  if ((clusterId === null) !== (nodeId === -1)) return KAFKA_ERROR.invalidRequest;
  if (clusterId === null) return KAFKA_ERROR.none;
  const isExpected =
    clusterId === call.brokers.clusterId && nodeId === brokerId(call.services.name);
  return isExpected ? KAFKA_ERROR.none : KAFKA_ERROR.rebootstrapRequired;
}
