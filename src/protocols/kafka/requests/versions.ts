import type { RequestOf, ResponseOf } from "../api.ts";
import { brokerId } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type { API_VERSIONS } from "../messages/index.ts";

const TRANSACTION_VERSION = "transaction.version";
/** At level 1, this feature tells clients that the server supports the KIP-848 consumer group protocol. */
const GROUP_VERSION = "group.version";

/**
 * The features advertised in ApiVersions. With `transaction.version` 2 (KIP-890), clients send no AddPartitionsToTxn,
 * and each transaction has its own producer epoch.
 */
export const FEATURES: Omit<ResponseOf<typeof API_VERSIONS>, "errorCode" | "apiKeys"> = {
  supportedFeatures: [
    { name: TRANSACTION_VERSION, minVersion: 1, maxVersion: 2 },
    { name: GROUP_VERSION, minVersion: 1, maxVersion: 1 },
  ],
  finalizedFeaturesEpoch: 1,
  finalizedFeatures: [
    { name: TRANSACTION_VERSION, minVersionLevel: 2, maxVersionLevel: 2 },
    { name: GROUP_VERSION, minVersionLevel: 1, maxVersionLevel: 1 },
  ],
};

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
