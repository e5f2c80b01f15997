/**
 * Maps Kafka's settings to their proglog equivalents, so that error messages can suggest them. The Kafka names are not
 * accepted as aliases, because units, ports and file formats often differ.
 */

interface SettingHint {
  /** Kafka's names, separated by spaces. */
  readonly names: string;
  /** The equivalent server setting, as a configuration file key. */
  readonly server?: string;
  /** The equivalent topic-level setting in proglog. */
  readonly topic?: string;
  /** How the equivalent differs, or why there is none. */
  readonly note?: string;
}

export const REPLICATION_HINT = "not needed, because every server replicates every topic";

export const KAFKA_SETTINGS: readonly SettingHint[] = [
  {
    names: "num.partitions partitions",
    server: "kafka-topic-partitions",
    topic: "the partitions option (--partitions)",
  },
  { names: "auto.create.topics.enable", server: "kafka-create-topics" },
  { names: "log.dir log.dirs metadata.log.dir", server: "data-dir" },
  { names: "broker.id node.id", server: "node-name" },
  { names: "broker.rack", server: "rack" },
  { names: "listeners", server: "kafka-port", note: "which takes only the port number" },
  {
    names: "advertised.listeners advertised.host.name advertised.port",
    server: "advertise-kafka-addr",
    note: "which takes host:port",
  },
  {
    names:
      "zookeeper zookeeper.connect controller.quorum.voters controller.quorum.bootstrap.servers",
    server: "start-join-addrs",
    note: "which takes the gossip addresses of other proglog servers",
  },
  { names: "controller.quorum.election.timeout.ms", server: "election-timeout" },
  { names: "inter.broker.protocol.version", server: "feature-level-max" },
  { names: "log.retention.ms retention.ms", server: "topic-retention-ms", topic: "retention.ms" },
  {
    names: "log.retention.hours log.retention.minutes retention.hours",
    server: "topic-retention-ms",
    topic: "retention.ms",
    note: "where a plain number means milliseconds",
  },
  {
    names: "log.retention.bytes retention.bytes",
    server: "topic-retention-bytes",
    topic: "retention.bytes",
  },
  { names: "log.segment.bytes segment.bytes", server: "segment-bytes", topic: "segment.bytes" },
  { names: "log.roll.ms log.roll.hours segment.ms", topic: "segment.ms" },
  { names: "message.max.bytes max.message.bytes", topic: "max.message.bytes" },
  { names: "log.cleanup.policy log.cleaner.enable cleanup.policy", topic: "cleanup.policy" },
  { names: "log.message.timestamp.type message.timestamp.type", topic: "message.timestamp.type" },
  { names: "log.cleaner.delete.retention.ms delete.retention.ms", topic: "delete.retention.ms" },
  {
    names: "log.cleaner.min.cleanable.ratio min.cleanable.dirty.ratio",
    topic: "min.cleanable.dirty.ratio",
  },
  {
    names: "log.cleaner.min.compaction.lag.ms min.compaction.lag.ms",
    topic: "min.compaction.lag.ms",
  },
  {
    names: "log.cleaner.max.compaction.lag.ms max.compaction.lag.ms",
    topic: "max.compaction.lag.ms",
  },
  { names: "log.cleaner.backoff.ms", server: "compaction-interval" },
  { names: "log.cleaner.io.max.bytes.per.second", server: "compaction-bytes-per-second" },
  { names: "log.cleaner.dedupe.buffer.size", server: "compaction-key-table-bytes" },
  {
    names: "remote.log.storage.system.enable log.local.retention.bytes",
    server: "local-bytes",
    note: "which requires an archive",
  },
  { names: "group.initial.rebalance.delay.ms", server: "kafka-group-delay" },
  { names: "group.min.session.timeout.ms", server: "kafka-session-timeout-min" },
  { names: "group.max.session.timeout.ms", server: "kafka-session-timeout-max" },
  { names: "transaction.max.timeout.ms", server: "kafka-transaction-timeout-max" },
  {
    names: "ssl.keystore.location",
    server: "server-tls-cert-file",
    note: "which takes a PEM file",
  },
  {
    names: "ssl.truststore.location ssl.client.auth",
    server: "server-tls-ca-file",
    note: "which takes a PEM file",
  },
  { names: "sasl.enabled.mechanisms sasl.jaas.config", server: "kafka-users-file" },
  {
    names: "authorizer.class.name super.users allow.everyone.if.no.acl.found",
    server: "acl-policy-file",
  },
  {
    names:
      "replication.factor default.replication.factor offsets.topic.replication.factor transaction.state.log.replication.factor",
    note: REPLICATION_HINT,
  },
  {
    names: "min.insync.replicas transaction.state.log.min.isr unclean.leader.election.enable",
    note: "not needed, because a majority of the servers stores every acknowledged record",
  },
  {
    names: "log.flush.interval.messages log.flush.interval.ms",
    note: "not needed, because by default every record is fsynced before it is acknowledged",
  },
  {
    names:
      "process.roles controller.listener.names inter.broker.listener.name listener.security.protocol.map",
    note: "not needed, because proglog has no separate controllers or named listeners",
  },
  {
    names:
      "num.network.threads num.io.threads num.replica.fetchers num.recovery.threads.per.data.dir socket.send.buffer.bytes socket.receive.buffer.bytes socket.request.max.bytes log.retention.check.interval.ms delete.topic.enable",
    note: "proglog has no equivalent, so remove it",
  },
];

/** Normalizes a name, so that `retention.ms`, `RETENTION_MS`, `--retention-ms` and `retentionMs` compare equal. */
export function lettersOf(name: string): string {
  return name.toLowerCase().replace(/[\s._-]/g, "");
}

/** Finds a Kafka setting in any spelling, including the environment variables of Kafka's container images. */
export function findKafkaSetting(name: string): SettingHint | undefined {
  const letters = lettersOf(name).replace(/^(?:proglog)?(?:kafka(?:cfg)?)?/, "");
  return KAFKA_SETTINGS.find(({ names }) =>
    names.split(" ").some((each) => lettersOf(each) === letters),
  );
}

/** The hint for a Kafka setting that was given to a server. `spell` turns a key into a flag or variable name. */
export function serverSettingHint(
  name: string,
  spell: (key: string) => string,
): string | undefined {
  const { server, topic, note } = findKafkaSetting(name) ?? {};
  if (server !== undefined) return recommend(spell(server), note);
  return topic === undefined
    ? note
    : `set it per topic, with proglog topic set NAME --set ${topic}=VALUE`;
}

/** Returns the hint to show when a user passes a Kafka broker setting as a topic setting. */
export function topicSettingHint(name: string): string | undefined {
  const { server, topic, note } = findKafkaSetting(name) ?? {};
  if (topic !== undefined) return recommend(topic, note);
  return server === undefined ? note : recommend(`the server setting ${server}`, note);
}

function recommend(equivalent: string, note: string | undefined): string {
  return note === undefined ? `use ${equivalent}` : `use ${equivalent}, ${note}`;
}
