/** Names of the gossip tags that describe a server. */
export const TAG = {
  role: "role",
  replicaId: "replica_id",
  rpcAddress: "rpc_addr",
  httpAddress: "http_addr",
  externalAddress: "external_addr",
  kafkaAddress: "kafka_addr",
  /** Abbreviated, because all tags together are limited to 512 bytes. */
  kafkaExternalAddress: "kafka_ext",
  /** The value of `--bootstrap-expect`. Informational only: bootstrapping queries each server directly. */
  expect: "expect",
  /** This tag has the value `relaxed` if the server runs with `--fsync relaxed`, and is absent otherwise. */
  fsync: "fsync",
  /** The value of `--rack`. This tag is absent if the server has no rack. */
  rack: "rack",
} as const;

/** The gossiped addresses that only clients connect to. Servers do not use them to reach each other. */
export type ClientAddress = "externalAddress" | "kafkaAddress" | "kafkaExternalAddress";

/** An address is empty if the server has no such port. */
export type ClientAddresses = Readonly<Record<ClientAddress, string>>;

/** The value of `TAG.role` for a cluster member, or a server that can become one. */
export const REPLICA_ROLE = "replica";
