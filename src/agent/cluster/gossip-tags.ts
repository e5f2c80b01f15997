/** Names of the gossip tags that describe a server. */
export const TAG = {
  role: "role",
  replicaId: "replica_id",
  rpcAddress: "rpc_addr",
  httpAddress: "http_addr",
  externalAddress: "external_addr",
  kafkaAddress: "kafka_addr",
  /** `--bootstrap-expect`, for information only: servers ask each other before they create a cluster. */
  expect: "expect",
  /** `relaxed`, or absent. */
  fsync: "fsync",
} as const;

/** Value of `TAG.role`: a member of the cluster, or a server that can become one. */
export const REPLICA_ROLE = "replica";
