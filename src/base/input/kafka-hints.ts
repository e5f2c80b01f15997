/**
 * Maps Kafka's settings, flags and tools to their proglog equivalents, so that error messages can suggest them. The
 * Kafka names are not accepted as aliases, because units, ports and file formats often differ.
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

/**
 * A hint for a Kafka flag or tool. `names` is a space-separated list of the Kafka names that trigger the hint.
 * `commands` is a comma-separated list of the proglog commands for which it is shown (default: all). The first matching
 * hint is used.
 */
export type WordHint = readonly [names: string, hint: string, commands?: string];

interface KafkaHints {
  readonly settings: readonly SettingHint[];
  readonly flags: readonly WordHint[];
  /** Hints for Kafka's tools, such as `topics` for `kafka-topics.sh`, and for tool actions such as `reset-offsets`. */
  readonly commands: readonly WordHint[];
}

const REPLICATION = "not needed, because every server replicates every topic";
const ACLS = "ACLs are defined in a file: see proglog agent --acl-policy-file";
const SERVERS = "agent,dev";

export const KAFKA_HINTS: KafkaHints = {
  settings: [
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
      note: REPLICATION,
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
  ],
  flags: [
    ["--override", "pass each setting as its own flag, or use --config-file", SERVERS],
    ["--config", "use --config-file, which takes YAML or JSON", SERVERS],
    [
      "--bootstrap-server --bootstrap-servers",
      "use --kafka-port to accept Kafka clients, or --start-join-addrs to join a cluster",
      SERVERS,
    ],
    [
      "--bootstrap-server --consumer.config --producer.config --clusters",
      "use --from and --to with the RPC addresses of the two clusters",
      "mirror",
    ],
    [
      "--bootstrap-server --bootstrap-servers --bootstrap-controller --broker-list --brokers --broker --zookeeper -b",
      "use --address, which takes the gRPC port (8400 by default), not the Kafka port",
    ],
    [
      "--command-config --consumer.config --producer.config -F",
      "use --tls-ca-file, --tls-cert-file, --tls-key-file, --username and --password-file",
    ],
    [
      "--timeout-ms",
      "not needed, because consume stops at the end of the topic unless you add --follow",
      "consume",
    ],
    ["--timeout-ms --request-timeout-ms", "use --timeout, which takes seconds"],

    ["--from-beginning", "use --from start, which is the default", "consume,log export"],
    ["--offset -o", "use --from OFFSET or --last N", "consume"],
    ["--max-messages --messages --num -c", "use --limit", "consume"],
    [
      "-e",
      "not needed, because consume stops at the end of the topic unless you add --follow",
      "consume",
    ],
    [
      "--property --formatter --formatter-property --formatter-config -J",
      "use --key-separator to print keys, or --format json to print all fields",
      "consume",
    ],
    [
      "--key-deserializer --value-deserializer -s",
      "use --decode for records with a registered schema, or --format base64",
      "consume",
    ],
    [
      "--consumer-property --command-property --group-id -G -X",
      "use --group for group.id, and --from for auto.offset.reset",
      "consume",
    ],
    ["--isolation-level", "not needed, because consume reads only committed records", "consume"],
    [
      "--include --whitelist --topics",
      "use --topic, and run one command per topic",
      "consume,mirror",
    ],

    [
      "--property --reader-property --reader-config --line-reader",
      "use --key-separator to parse keys, or --format json for keys and headers",
      "produce",
    ],
    ["--compression-codec --compression-type", "use --compression", "produce"],
    [
      "--request-required-acks --acks --sync",
      "not needed, because produce always waits for a majority of the servers",
      "produce",
    ],
    [
      "--batch-size --max-partition-memory-bytes --max-memory-bytes --message-send-max-retries --retry-backoff-ms",
      "not needed, because produce batches and retries automatically",
      "produce",
    ],
    [
      "--producer-property --command-property -X",
      "use --compression, --record-bytes-max or --timeout; acks is always all",
      "produce",
    ],

    ["--create", "use proglog topic create NAME", "topic"],
    ["--list", "use proglog topic list", "topic"],
    ["--describe", "use proglog topic describe NAME", "topic"],
    ["--alter", "use proglog topic set NAME", "topic"],
    ["--delete", "use proglog topic delete NAME", "topic"],
    [
      "--topic -t --entity-name --entity-type",
      "pass the topic name as an argument, as in proglog topic describe orders",
      "topic",
    ],
    ["--config --add-config --topic-config -c", "use --set NAME=VALUE, once per setting", "topic"],
    ["--delete-config", "use --set NAME= with an empty value", "topic"],
    ["--num-partitions", "use --partitions", "topic"],
    ["--retention-ms", "use --retention with a unit, such as 7d", "topic"],
    ["--replication-factor --replica-assignment --replicas -r", REPLICATION, "topic"],
    [
      "--if-not-exists --if-exists",
      "remove it, and check first with proglog topic describe NAME",
      "topic",
    ],
    [
      "--under-replicated-partitions --unavailable-partitions --under-min-isr-partitions --at-min-isr-partitions --replication --status",
      "use proglog cluster status",
      "topic,cluster",
    ],
    [
      "--topics-with-overrides --exclude-internal",
      "filter the output of proglog topic list --json",
      "topic",
    ],

    ["--list --all-groups", "use proglog group list", "group"],
    [
      "--describe --members --offsets --state --verbose",
      "use proglog group describe GROUP, which shows the state, members and offsets",
      "group",
    ],
    ["--delete", "use proglog group delete GROUP", "group"],
    ["--delete-offsets", "use proglog group delete GROUP --topic TOPIC", "group"],
    ["--reset-offsets", "use proglog group reset GROUP --to POSITION", "group"],
    [
      "--group -g",
      "pass the group name as an argument, as in proglog group describe billing",
      "group",
    ],
    ["--to-earliest", "use --to start", "group"],
    ["--to-latest", "use --to end", "group"],
    [
      "--to-offset --shift-by --to-current --from-file",
      "use --to with an absolute offset",
      "group",
    ],
    ["--to-datetime --by-duration", "use --to with a time, such as 2026-01-31T12:00:00Z", "group"],
    ["--all-topics", "use --topic, and run one command per topic", "group"],
    ["--execute", "not needed, because a reset takes effect immediately", "group"],
    [
      "--dry-run --export",
      "a reset cannot be previewed; proglog group describe GROUP shows the current offsets",
      "group",
    ],

    ["--num-records --messages", "use --records", "bench"],
    ["--record-size", "use --size", "bench"],
    ["--producer-props", "use --address to select the server", "bench"],
    [
      "--throughput --topic",
      "remove it; bench always writes to the default topic at full speed",
      "bench",
    ],
    [
      "--transactional-id --producer-id",
      "pass the transactional id as an argument, as in proglog transaction abort ID",
      "transaction",
    ],
    ["--files", "pass the data directory as an argument", "log"],
    ["--print-data-log --deep-iteration", "use proglog log dump --records", "log"],
    [
      "--offset-json-file",
      "use proglog cluster delete-before OFFSET --topic TOPIC --partition NUMBER",
    ],
    ["--election-type", "use proglog cluster transfer-leader"],
    ["--reassignment-json-file", REPLICATION],
    ["--allow-principal --deny-principal --operation", ACLS],
    ["-C", "use proglog consume"],
    ["-P", "use proglog produce"],
    ["-L", "use proglog topic list or proglog servers"],
  ],
  commands: [
    ["alter alter-config add-partitions", "use proglog topic set", "topic"],
    ["reset-offsets seek", "use proglog group reset", "group"],
    ["find-hanging describe", "use proglog transaction list", "transaction"],
    ["topics", "use proglog topic"],
    ["configs", "use proglog topic set or proglog topic describe"],
    ["get-offsets", "use proglog topic describe"],
    ["console-producer", "use proglog produce"],
    ["console-consumer", "use proglog consume"],
    ["consumer-groups groups", "use proglog group"],
    ["transactions", "use proglog transaction"],
    ["server-start broker", "use proglog agent"],
    ["serve start run", "to start a server, use proglog dev or proglog agent", ""],
    ["create list describe delete", "put the resource first, as in proglog topic create", ""],
    ["delete-records", "use proglog cluster delete-before"],
    ["leader-election", "use proglog cluster transfer-leader"],
    ["metadata-quorum log-dirs features", "use proglog cluster status"],
    ["broker-api-versions brokers", "use proglog servers"],
    ["dump-log", "use proglog log dump"],
    ["mirror-maker", "use proglog mirror"],
    ["producer-perf-test consumer-perf-test", "use proglog bench"],
    ["storage", "not needed, because proglog agent initializes its data directory"],
    ["reassign-partitions", REPLICATION],
    ["acls acl", ACLS],
  ],
};

/** Normalizes a name, so that `retention.ms`, `RETENTION_MS`, `--retention-ms` and `retentionMs` compare equal. */
export function lettersOf(name: string): string {
  return name.toLowerCase().replace(/[\s._-]/g, "");
}

/** Finds a Kafka setting in any spelling, including the environment variables of Kafka's container images. */
export function findKafkaSetting(name: string): SettingHint | undefined {
  const letters = lettersOf(name).replace(/^(?:proglog)?(?:kafka(?:cfg)?)?/, "");
  return KAFKA_HINTS.settings.find(({ names }) =>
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

/** The hint for a Kafka flag or tool name that follows `command`, such as `topic create`. */
export function commandLineHint(
  kind: "flags" | "commands",
  word: string,
  command: string,
): string | undefined {
  return wordHint(KAFKA_HINTS[kind], word, command);
}

/** The first of `hints` for a word that follows `command`. */
export function wordHint(
  hints: readonly WordHint[],
  word: string,
  command: string,
): string | undefined {
  const applies = (commands: string): boolean =>
    commands.split(",").some((each) => `${command} `.startsWith(`${each} `));
  const [, hint] =
    hints.find(
      ([names, , commands = command]) => names.split(" ").includes(word) && applies(commands),
    ) ?? [];
  return hint;
}
