/** Maps Kafka's flags and tools to their proglog equivalents, so that usage errors can suggest them. */
import { REPLICATION_HINT } from "#base";
import type { WordHint } from "./word-hint.ts";

const ACLS = "ACLs are defined in a file: see proglog agent --acl-policy-file";
const SERVERS = "agent,dev";
const CLIENTS = "produce,consume,topic,group,job,schema,transaction,cluster,servers,clients";

export const KAFKA_FLAGS: readonly WordHint[] = [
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
    "bootstrap.servers metadata.broker.list",
    "use --address with the gRPC port (8400 by default)",
    CLIENTS,
  ],
  [
    "--tls --tls-enabled --tls-truststore tls.enabled tls.ca security.protocol ssl.ca.location",
    "use --tls-ca-file, which enables TLS",
    CLIENTS,
  ],
  [
    "--user --password --sasl-mechanism sasl.username sasl.password",
    "use --username, with --password-file or PROGLOG_PASSWORD",
    CLIENTS,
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
  [
    "-q -u",
    "not needed, because consume prints only records, and prints them immediately",
    "consume",
  ],
  [
    "-D",
    "each record is one line; for values with line breaks, use --format json",
    "consume,produce",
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
  ["-l", "pass the file on standard input", "produce"],
  ["-Z --tombstone", "use --delete with --key", "produce"],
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
  [
    "--print-partitions --print-configs --print-all",
    "not needed, because describe shows the partitions and the settings",
    "topic describe",
  ],
  ["--num-partitions", "use --partitions", "topic"],
  ["--retention-ms", "use --retention with a unit, such as 7d", "topic"],
  ["--replication-factor --replica-assignment --replicas -r", REPLICATION_HINT, "topic"],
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

  ["--topic -t", "not needed, because describe shows all topics of the group", "group describe"],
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
  ["--to-offset --shift-by --to-current --from-file", "use --to with an absolute offset", "group"],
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
  ["--reassignment-json-file", REPLICATION_HINT],
  ["--allow-principal --deny-principal --operation", ACLS],
  ["-C", "use proglog consume"],
  ["-P", "use proglog produce"],
  ["-L", "use proglog topic list or proglog servers"],
  ["-Q", "use proglog topic describe NAME"],
  ["-G", "use proglog consume TOPIC --group GROUP"],
  ["-X", "each setting has its own flag, such as --address, --tls-ca-file and --username"],
];

/** Kafka's tools, such as `topics` for `kafka-topics.sh`, rpk's commands, and their actions, such as `reset-offsets`. */
export const KAFKA_COMMANDS: readonly WordHint[] = [
  ["alter alter-config add-partitions", "use proglog topic set", "topic"],
  ["reset-offsets seek", "use proglog group reset", "group"],
  ["offset-delete", "use proglog group delete GROUP --topic TOPIC", "group"],
  ["trim-prefix trim", "use proglog cluster delete-before OFFSET --topic TOPIC", "topic"],
  ["metadata logdirs", "use proglog cluster status"],
  ["registry", "use proglog schema"],
  ["security user", `use proglog kafka-user to add a user; ${ACLS}`],
  ["container", "to start a local server, use proglog dev"],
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
  ["reassign-partitions", REPLICATION_HINT],
  ["acls acl", ACLS],
];
