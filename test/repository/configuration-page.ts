/** Makes the tables of `docs/reference/configuration.md` from the code. */
import { join } from "node:path";

import { Command } from "commander";
import type { Option } from "commander";
import { format, resolveConfig } from "prettier";

import { keyOf, variableOf } from "../../src/server/agent/config/settings.ts";
import { SETTINGS } from "../../src/server/agent/index.ts";
import type { Setting, SettingName } from "../../src/server/agent/index.ts";
import { addClientOptions } from "../../src/cli/client-options.ts";
import { EXIT } from "../../src/cli/exit-codes.ts";
import * as limits from "../support/limits.ts";
import { root } from "../support/root.ts";

export const PAGE = "docs/reference/configuration.md";

/** The sections of the page with settings, in their order. */
const TOPICS: Readonly<Record<string, readonly SettingName[]>> = {
  "Identity and storage": [
    "dataDir",
    "nodeName",
    "clusterName",
    "fsync",
    "segmentBytes",
    "retentionBytes",
    "retentionMs",
    "retentionTotalBytes",
    "scrubBytesPerSecond",
    "compactionInterval",
    "compactionBytesPerSecond",
    "compactionExtraBytesPerHour",
    "compactionKeyTableBytes",
  ],
  "Addresses and ports": [
    "bindAddr",
    "rpcPort",
    "httpPort",
    "healthPort",
    "externalPort",
    "kafkaPort",
    "kafkaCreateTopics",
    "kafkaTopicPartitions",
    "kafkaTopicRetentionMs",
    "kafkaTopicRetentionBytes",
    "kafkaGroupDelay",
    "advertiseRpcAddr",
    "advertiseHttpAddr",
    "advertiseGossipAddr",
    "advertiseExternalAddr",
    "advertiseKafkaAddr",
    "console",
    "httpAllowOrigin",
    "httpAllowHost",
  ],
  Cluster: [
    "startJoinAddrs",
    "bootstrap",
    "bootstrapExpect",
    "gossipKey",
    "autopilotRemoveAfter",
    "autopilotVotersMin",
    "catchUpBytesPerSecond",
    "serfRpcAddr",
    "serfRpcAuth",
  ],
  "Continuous archive": [
    "archive",
    "archiveInterval",
    "archiveRetention",
    "archiveRestore",
    "archiveEndpoint",
    "archiveRegion",
    "archiveCredentials",
    "archiveEncryption",
    "archiveKmsKey",
  ],
  "Certificates and permissions": [
    "insecure",
    "serverTlsCertFile",
    "serverTlsKeyFile",
    "serverTlsCaFile",
    "peerTlsCertFile",
    "peerTlsKeyFile",
    "peerTlsCaFile",
    "peerTlsShared",
    "aclPolicyFile",
    "aclModelFile",
    "aclAudit",
    "kafkaUsersFile",
  ],
  "Logs, metrics and traces": [
    "logLevel",
    "logFormat",
    "accessLog",
    "telemetry",
    "traceSampling",
    "debugTelemetry",
  ],
};

const EXIT_MEANINGS: Readonly<Record<keyof typeof EXIT, string>> = {
  done: "success; also a server that was asked to shut down, and `consume --follow` after Ctrl-C",
  failed:
    "any other error, such as a deleted log at the start of a server; also a second SIGINT or SIGTERM",
  usage: "unknown command or option, or an invalid argument",
  taken: "a port or the data directory is in use",
  disk: "a write or an fsync failed, a truncation found damage, or standard output cannot be written",
  removed: "this server was removed from its cluster",
  configuration: "an invalid setting, an unusable file, or a data directory of an unknown format",
  hangup: "ended by SIGHUP",
  interrupted: "ended by SIGINT (Ctrl-C)",
  terminated: "ended by SIGTERM",
};

type Row = readonly string[];

/** A Markdown table. Vertical bars in cells are escaped. */
function table(headings: Row, rows: readonly Row[]): string {
  const lines = [headings, headings.map(() => "---"), ...rows];
  return lines
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`)
    .join("\n");
}

function code(text: string): string {
  return `\`${text}\``;
}

/** Marks flags, variables and commands as code, and escapes asterisks. */
function prose(text: string): string {
  return text
    .replaceAll("*", "\\*")
    .replaceAll(
      /--[a-z][a-z-]*|\b(?:PROGLOG|OTEL|CONFIG|AWS)_[A-Z_]+|proglog (?:cluster set|kafka-user)/g,
      code,
    );
}

function settingTables(): string {
  return Object.entries(TOPICS)
    .map(([topic, names]) => `### ${topic}\n\n${settingTable(names)}`)
    .join("\n\n");
}

function settingTable(names: readonly SettingName[]): string {
  const rows = names.map((name) => {
    const setting: Setting<unknown> = SETTINGS[name];
    const { argument = "[true|false]", description, fallbackText } = setting;
    return [
      code(`--${keyOf(name)} ${argument}`),
      code(variableOf(name)),
      fallbackText === undefined ? code(String(setting.fallback())) : prose(fallbackText),
      prose(description),
    ];
  });
  return table(["flag", "variable", "default", "meaning"], rows);
}

/** Settings without a topic. */
export function settingsWithoutTopic(): string[] {
  const listed = new Set<string>(Object.values(TOPICS).flat());
  return Object.keys(SETTINGS).filter((name) => !listed.has(name));
}

function optionRow({ flags, description, defaultValue, defaultValueDescription }: Option): Row {
  // Some options have their default in the text, because it is a variable.
  const [, text = description, stated] = /^(.*) \(default: (.*)\)$/.exec(description) ?? [];
  const known = stated ?? defaultValueDescription;
  const fixed = defaultValue === undefined ? "" : code(String(defaultValue));
  return [code(flags), known === undefined ? fixed : prose(known), prose(text)];
}

function connectionTable(): string {
  const command = new Command();
  addClientOptions(command);
  return table(["option", "default", "meaning"], command.options.map(optionRow));
}

function exitCodeTable(): string {
  const rows = Object.entries(EXIT).map(([name, number]) => {
    return [code(String(number)), EXIT_MEANINGS[name as keyof typeof EXIT]];
  });
  return table(["code", "meaning"], rows);
}

/** A size in its largest unit. */
function bytes(size: number): string {
  const units = ["bytes", "KiB", "MiB", "GiB"];
  let [amount, unit] = [size, 0];
  for (; amount >= 1024 && unit < 3; unit++) amount /= 1024;
  return `${count(amount)} ${units[unit] ?? ""}`;
}

function count(amount: number): string {
  return amount.toLocaleString("en-US");
}

function seconds(ms: number): string {
  return `${count(ms / 1_000)} s`;
}

function limitTable(): string {
  return table(
    ["limit", "value"],
    [
      ["a record: key, value and headers together", bytes(limits.recordBytesMax)],
      ["headers of a record", count(limits.recordHeadersMax)],
      [
        "a batch as sent; records in a batch",
        `${bytes(limits.batchBytesMax)}; ${count(limits.batchRecordsMax)}`,
      ],
      [
        "a gzip batch after decompression, when it is appended",
        bytes(limits.inflatedBatchBytesMax),
      ],
      [
        "a compressed batch after decompression, when it is read",
        bytes(limits.readableBatchBytesMax),
      ],
      ["records in one `POST /v1/records`", count(limits.httpRecordsMax)],
      ["the body of an HTTP request", bytes(limits.httpBodyBytesMax)],
      ["the name of a producer", bytes(limits.producerNameBytesMax)],
      [
        "idempotent producers that a log remembers; the longest unused is forgotten first",
        count(limits.producersMax),
      ],
      [
        "appends that a server has accepted and not answered",
        `${bytes(limits.proposalsBytesMax)} or ${count(limits.proposalsMax)}`,
      ],
      [
        "memory for requests and unread answers of all clients; on small machines a share of the memory",
        bytes(limits.callersBytesMax),
      ],
      ["connections on one port", count(limits.connectionsMax)],
      [
        "calls at the same time: on one connection; in one server",
        `${count(limits.connectionStreamsMax)}; ${count(limits.callsMax)}`,
      ],
      ["reads that wait for new records on one server", count(limits.tailWaitersMax)],
      ["time for a complete HTTP request", seconds(limits.httpRequestTimeoutMs)],
      [
        "free disk space below which appends are rejected; with larger segments, the size of one segment",
        bytes(limits.freeBytesMin),
      ],
      [
        "size of a segment",
        `${bytes(limits.segmentBytesMin)} to ${bytes(limits.segmentBytesHighest)}`,
      ],
      ["members of a cluster that gossip can know", count(limits.gossipMembersMax)],
      ["servers in `--bootstrap-expect`", count(limits.bootstrapExpectMax)],
      ["shortest `--autopilot-remove-after`", seconds(limits.autopilotRemoveAfterMsMin)],
      ["a user event of `proglog members event`: name and data", bytes(limits.gossipEventBytesMax)],
      ["the configuration file", bytes(limits.configFileBytesMax)],
      ["lines of an access list", count(limits.policyLinesMax)],
      ["time for running calls to complete after SIGTERM", seconds(limits.drainTimeoutMs)],
    ],
  );
}

/** The page with new tables between its marks (`<!-- name: begin -->`), formatted. */
export async function withTables(page: string): Promise<string> {
  const sections = {
    settings: settingTables(),
    connection: connectionTable(),
    "exit-codes": exitCodeTable(),
    limits: limitTable(),
  };
  let text = page;
  for (const [name, content] of Object.entries(sections)) {
    const [begin, end] = [`<!-- ${name}: begin -->`, `<!-- ${name}: end -->`];
    const [from, to] = [text.indexOf(begin), text.indexOf(end)];
    if (from < 0 || to < from) throw new Error(`${PAGE} has no marks ${begin} and ${end}`);
    text = `${text.slice(0, from)}${begin}\n\n${content}\n\n${text.slice(to)}`;
  }
  return format(text, { ...(await resolveConfig(join(root, PAGE))), parser: "markdown" });
}
