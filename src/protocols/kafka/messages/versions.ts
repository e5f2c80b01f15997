/** ApiVersions: the supported APIs. It is the first request of most connections. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const apiVersions = {
  key: 18,
  name: "ApiVersions",
  min: 0,
  max: 5,
  flexibleFrom: 3,
  request: {
    clientSoftwareName: { type: "string", since: 3 },
    clientSoftwareVersion: { type: "string", since: 3 },
    /** `clusterId` and `nodeId` identify the broker that the client expects to reach at this address (KIP-1242). */
    clusterId: { type: "string", since: 5, nullableSince: 5, default: null },
    nodeId: { type: "int32", since: 5, default: -1 },
  },
  response: {
    errorCode: "int16",
    apiKeys: { array: { apiKey: "int16", minVersion: "int16", maxVersion: "int16" } },
    throttleTimeMs: { type: "int32", since: 1, default: 0 },
    supportedFeatures: {
      array: { name: "string", minVersion: "int16", maxVersion: "int16" },
      since: 3,
      tag: 0,
    },
    finalizedFeaturesEpoch: { type: "int64", since: 3, tag: 1 },
    finalizedFeatures: {
      array: { name: "string", maxVersionLevel: "int16", minVersionLevel: "int16" },
      since: 3,
      tag: 2,
    },
    zkMigrationReady: { type: "boolean", since: 3, tag: 3 },
  },
} as const;

export const API_VERSIONS: Api<typeof apiVersions> = api(apiVersions);
