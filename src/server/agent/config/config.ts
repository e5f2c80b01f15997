import { existsSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { homedir } from "node:os";
import { resolve, sep } from "node:path";
import {
  asMeant,
  decodeText,
  isUnlimited,
  nearest,
  pathAsMeant,
  ProglogError,
  zeroKeepsAll,
} from "#base";
import * as limits from "../limits.ts";
import { keyOf, SETTINGS, variableOf } from "./settings.ts";
import type { AgentConfig, SettingName } from "./settings.ts";
import { isLoopback, parseAddress } from "./values.ts";

/** Where settings come from, from the lowest precedence to the highest. */
export interface ConfigSources {
  /** Replace the defaults in `SETTINGS`. */
  readonly defaults?: Partial<AgentConfig> | undefined;
  /** A YAML or JSON file with keys such as `data-dir`. Default: the file in `PROGLOG_CONFIG_FILE`, if set. */
  readonly configFile?: string | undefined;
  /** Variables of the environment. Unknown ones that begin with `PROGLOG_` are errors. */
  readonly env?: Readonly<Record<string, string | undefined>> | undefined;
  /** Values by the name of the setting (`dataDir`), as text or as the type of the setting. */
  readonly flags?: Readonly<Record<string, unknown>> | undefined;
  /** Called for each valid value that may not be meant as it is read. Default: a process warning. */
  readonly onWarning?: ((text: string) => void) | undefined;
}

/** Known variables with the prefix `PROGLOG_` that are not settings of the agent. */
const OTHER_VARIABLES = new Set([
  "PROGLOG_CONFIG_FILE",
  // The server that client commands connect to.
  "PROGLOG_ADDRESS",
  // Whether clients use whole topics.
  "PROGLOG_PARTITION",
  // The certificates that client commands use.
  "PROGLOG_TLS_CA_FILE",
  "PROGLOG_TLS_CERT_FILE",
  "PROGLOG_TLS_KEY_FILE",
  "PROGLOG_TLS_SERVER_NAME",
  // Makes tests fail if optional programs are missing.
  "PROGLOG_REQUIRE_ALL",
]);

/** Messages show the beginning of a value, which is enough to recognise it. */
const SHOWN_CHARS_MAX = 80;

/** Expands `~`, and finds out whether a path exists. */
const PATH_LOOKUP = { home: homedir, exists: existsSync };

/** The first setting has no effect without the second one. */
const REQUIRED_WITH: readonly (readonly [SettingName, SettingName])[] = [
  ["serverTlsCertFile", "serverTlsKeyFile"],
  ["serverTlsKeyFile", "serverTlsCertFile"],
  ["serverTlsCaFile", "serverTlsCertFile"],
  ["peerTlsCertFile", "peerTlsKeyFile"],
  ["peerTlsKeyFile", "peerTlsCertFile"],
  ["peerTlsCaFile", "peerTlsCertFile"],
  ["peerTlsCertFile", "serverTlsCaFile"],
  ["aclModelFile", "aclPolicyFile"],
  ["archiveEndpoint", "archive"],
  ["archiveRegion", "archive"],
  ["archiveKmsKey", "archive"],
];

const NAMES = Object.keys(SETTINGS) as SettingName[];
const ALL_NAMES: readonly string[] = NAMES;

/** A value, and its source for messages, such as `--data-dir` or `PROGLOG_DATA_DIR`. */
interface Given {
  readonly value: unknown;
  readonly source: string;
}

/** Merges the sources and checks all values. Rejects with `CONFIGURATION` and a message with all problems. */
export async function loadConfig(sources: ConfigSources): Promise<AgentConfig> {
  const problems: string[] = [];
  const given = new Map<string, Given>();
  const env = sources.env ?? {};
  const configFile = sources.configFile ?? nonEmpty(asMeant(env["PROGLOG_CONFIG_FILE"] ?? ""));
  if (configFile !== undefined) {
    const file = pathAsMeant(configFile, PATH_LOOKUP);
    takeFile(await readConfigFile(file), file, given, problems);
  }
  takeVariables(env, given, problems);
  takeFlags(sources.flags ?? {}, given, problems);
  const read = readAsMeant(given, problems);
  const warnings = checkAmbiguous(read, problems);
  const config = finish(read, sources.defaults ?? {}, problems);
  const { onWarning = (text: string) => process.emitWarning(text, "ProglogWarning") } = sources;
  for (const text of warnings) onWarning(text);
  return config;
}

/**
 * Finds numbers that could delete data by surprise, and returns the warnings. It needs the values as they
 * were written: in `completeConfig`, `30ms` is already 30, and `unlimited` is 0.
 */
function checkAmbiguous(given: ReadonlyMap<string, Given>, problems: string[]): string[] {
  const warnings: string[] = [];
  for (const [name, { value, source }] of given) {
    const { schema, isRetention, withoutUnit } = SETTINGS[name as SettingName];
    const result = schema.safeParse(value);
    if (!result.success || typeof result.data !== "number" || isUnlimited(value)) continue;
    const ms = result.data;
    if (ms === 0 && isRetention === true) warnings.push(zeroKeepsAll(source));
    if (withoutUnit === undefined || ms === 0 || ms >= 1_000) continue;
    const number = String(value);
    if (/[a-z]/.test(number)) continue;
    const example = isRetention === true ? `${number}d for days` : `${number}s for seconds`;
    const text = `${source}: ${number} has no unit, so it means milliseconds: write ${example}, or ${number}ms`;
    (withoutUnit === "refuse" ? problems : warnings).push(text);
  }
  return warnings;
}

/** Adds the defaults and checks all values, for a program that embeds an agent. Throws `CONFIGURATION`. */
export function completeConfig(settings: Partial<AgentConfig>): AgentConfig {
  const problems: string[] = [];
  const given = new Map<string, Given>();
  for (const [name, value] of Object.entries(settings) as [string, unknown][]) {
    if (value === undefined) continue;
    if (ALL_NAMES.includes(name)) given.set(name, { value, source: name });
    else problems.push(`unknown setting ${name}${didYouMean(name, ALL_NAMES)}`);
  }
  return finish(given, {}, problems);
}

/** Removes quotes and spaces around values, and expands `~`. Values from a program are not changed. */
function readAsMeant(
  given: ReadonlyMap<string, Given>,
  problems: string[],
): ReadonlyMap<string, Given> {
  const read = new Map<string, Given>();
  for (const [name, { value, source }] of given) {
    try {
      read.set(name, { value: valueAsMeant(name as SettingName, value), source });
    } catch (error) {
      problems.push(`${source}: ${ProglogError.from(error).message}`);
    }
  }
  return read;
}

function valueAsMeant(name: SettingName, value: unknown): unknown {
  if (typeof value !== "string") return value;
  return SETTINGS[name].isPath === true ? pathAsMeant(value, PATH_LOOKUP) : asMeant(value);
}

async function readConfigFile(file: string): Promise<unknown> {
  const name = `the configuration file ${file}`;
  let content: Buffer;
  try {
    const { size } = await stat(file);
    if (size > limits.configFileBytesMax) {
      throw new Error(`it has ${size} bytes; at most ${limits.configFileBytesMax} are allowed`);
    }
    content = await readFile(file);
  } catch (cause) {
    const { message } = ProglogError.from(cause);
    throw new ProglogError("CONFIGURATION", `${name}: ${message}`, { cause });
  }
  const text = decodeText(content, name, "CONFIGURATION");
  try {
    if (file.toLowerCase().endsWith(".json")) return JSON.parse(text);
    // Loaded only if there is such a file, to start faster.
    const { parse } = await import("yaml");
    // Its warnings would print lines of the file, which may be secret, on standard error.
    return parse(text, { logLevel: "error" });
  } catch (cause) {
    const sentence = `${name}: ${withoutExcerpt(ProglogError.from(cause).message)}`;
    throw new ProglogError("CONFIGURATION", sentence);
  }
}

/**
 * The message of a parser without the quoted part of the file, which may be a gossip key. `yaml` appends lines of
 * the file, and `JSON.parse` quotes some characters.
 */
function withoutExcerpt(message: string): string {
  const [line = ""] = message.split("\n", 1);
  return line.replace(/, (?:\.\.\.)?".*$/, "").replace(/:$/, "");
}

function takeFile(
  content: unknown,
  file: string,
  given: Map<string, Given>,
  problems: string[],
): void {
  // An empty file, or one with comments only.
  if (content === null || content === undefined) return;
  if (typeof content !== "object" || Array.isArray(content)) {
    problems.push(`${file} must contain settings, one per line, like "rpc-port: 8400"`);
    return;
  }
  const names = new Map(ALL_NAMES.map((name) => [keyOf(name), name]));
  for (const [key, value] of Object.entries(content) as [string, unknown][]) {
    const name = names.get(key);
    if (name === undefined) {
      problems.push(`${file}: unknown setting ${key}${didYouMean(key, names.keys())}`);
    } else if (value !== null) {
      given.set(name, { value, source: `${file}: ${key}` });
    }
  }
}

function takeVariables(
  env: Readonly<Record<string, string | undefined>>,
  given: Map<string, Given>,
  problems: string[],
): void {
  const names = new Map(ALL_NAMES.map((name) => [variableOf(name), name]));
  for (const [variable, value] of Object.entries(env)) {
    // Compose files and charts set a variable to nothing when it has no value, so an empty one is ignored.
    if (!variable.startsWith("PROGLOG_") || asMeant(value ?? "") === "") continue;
    if (OTHER_VARIABLES.has(variable) || isServiceLink(variable, value ?? "")) continue;
    const name = names.get(variable);
    if (name !== undefined) given.set(name, { value, source: variable });
    else {
      const known = [...names.keys(), ...OTHER_VARIABLES];
      problems.push(`unknown setting ${variable}${didYouMean(variable, known)}`);
    }
  }
}

/**
 * Kubernetes sets variables for the services of a namespace in every pod. For a service named `proglog` or
 * `proglog-http` they begin with `PROGLOG_`, and `PROGLOG_HTTP_PORT` can be `tcp://10.0.0.1:80`.
 */
function isServiceLink(variable: string, value: string): boolean {
  if (/^PROGLOG_(?:\w+_)?SERVICE_(?:HOST|PORT(?:_\w+)?)$/.test(variable)) return true;
  if (/_PORT_\d+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?$/.test(variable)) return true;
  return variable.endsWith("_PORT") && /^(?:tcp|udp|sctp):\/\//.test(value);
}

function takeFlags(
  flags: Readonly<Record<string, unknown>>,
  given: Map<string, Given>,
  problems: string[],
): void {
  for (const [name, value] of Object.entries(flags)) {
    if (value === undefined) continue;
    if (ALL_NAMES.includes(name)) given.set(name, { value, source: `--${keyOf(name)}` });
    else {
      const known = ALL_NAMES.map((other) => `--${keyOf(other)}`);
      const flag = `--${keyOf(name)}`;
      problems.push(`unknown setting ${flag}${didYouMean(flag, known)}`);
    }
  }
}

function finish(
  given: ReadonlyMap<string, Given>,
  defaults: Partial<AgentConfig>,
  problems: string[],
): AgentConfig {
  const config: Record<string, unknown> = {};
  for (const name of NAMES) {
    const { schema, fallback, isSecret = false } = SETTINGS[name];
    const from = given.get(name);
    if (from === undefined) {
      config[name] = defaults[name] ?? fallback();
      continue;
    }
    const result = schema.safeParse(from.value);
    if (result.success) config[name] = result.data;
    else {
      const issue = result.error.issues[0]?.message ?? "is not valid";
      problems.push(`${from.source}: ${isSecret ? "the value" : shown(from.value)} ${issue}`);
    }
  }
  if (problems.length === 0) checkTogether(config as unknown as AgentConfig, problems);
  if (problems.length > 0) {
    const cause = new AggregateError(problems.map((problem) => new Error(problem)));
    throw new ProglogError("CONFIGURATION", problems.join("\n"), { cause });
  }
  return config as unknown as AgentConfig;
}

/** Problems that only several settings together show. */
function checkTogether(config: AgentConfig, problems: string[]): void {
  const host = parseAddress(config.bindAddr)?.host ?? "";
  const hasTls = config.serverTlsCertFile !== "";
  if (!isLoopback(host) && !hasTls && !config.insecure) {
    problems.push(
      `--bind-addr ${config.bindAddr} is not a loopback address, and without TLS every client that ` +
        "reaches it can read and write everything: set --server-tls-cert-file, bind to 127.0.0.1, or " +
        "allow it with --insecure",
    );
  }
  for (const [name, needed] of REQUIRED_WITH) {
    if (config[name] === "" || config[needed] !== "") continue;
    problems.push(`--${keyOf(name)} is given without --${keyOf(needed)}: set both`);
  }
  // Without TLS, clients have no names, so the access list denies all their calls. It does not apply to other
  // servers, which are identified by certificates only: any server could join and read all records. A server
  // without others on loopback may start, because it rejects all clients and all other servers.
  const isAlone = isLoopback(host) && config.startJoinAddrs.length === 0;
  if (config.aclPolicyFile !== "" && !hasTls && !isAlone) {
    problems.push(
      `--acl-policy-file ${config.aclPolicyFile} is given without --server-tls-cert-file: an access ` +
        "list identifies clients and other servers by their certificates. Set " +
        "--server-tls-cert-file, --server-tls-key-file and --server-tls-ca-file, or remove " +
        "--acl-policy-file",
    );
  }
  if (config.kafkaUsersFile !== "" && config.kafkaPort === 0) {
    problems.push("--kafka-users-file is given without --kafka-port: set both");
  }
  const totalBytesMin = limits.retentionTotalSegmentsMin * config.segmentBytes;
  if (config.retentionTotalBytes > 0 && config.retentionTotalBytes < totalBytesMin) {
    problems.push(
      `--retention-total-bytes is ${config.retentionTotalBytes} bytes, less than ` +
        `${limits.retentionTotalSegmentsMin} segments, and whole segments are deleted: set at least ` +
        `${totalBytesMin} bytes, or lower --segment-bytes`,
    );
  }
  if (config.peerTlsShared && config.serverTlsCaFile === "") {
    problems.push("--peer-tls-shared is given without --server-tls-ca-file: set both");
  }
  if (!isLoopback(host) && config.startJoinAddrs.length > 0 && config.gossipKey.length === 0) {
    problems.push(
      `--start-join-addrs with --bind-addr ${config.bindAddr}: gossip beyond loopback must be ` +
        "encrypted: set PROGLOG_GOSSIP_KEY to the output of: head -c 32 /dev/urandom | base64",
    );
  }
  if (config.bootstrap && config.bootstrapExpect > 0) {
    problems.push(
      "--bootstrap creates a cluster with this server alone, and --bootstrap-expect one together with " +
        "others: set only one of them",
    );
  }
  if (config.bootstrapExpect > 1 && config.startJoinAddrs.length === 0) {
    problems.push(
      `--bootstrap-expect ${config.bootstrapExpect} needs --start-join-addrs: without it, this ` +
        "server cannot find the others",
    );
  }
  problems.push(...advertisedProblems(config), ...autopilotProblems(config));
  problems.push(...archiveProblems(config));
  for (const other of ["rpcPort", "httpPort", "externalPort"] as const) {
    if (config.healthPort === 0 || config.healthPort === "auto") continue;
    if (config.healthPort !== config[other]) continue;
    problems.push(
      `--health-port and --${keyOf(other)} are both ${config.healthPort}: health checks need a ` +
        "port of their own, because they do not use TLS",
    );
  }
  if (config.externalPort !== 0 && config.advertiseExternalAddr === "") {
    problems.push(
      "--external-port needs --advertise-external-addr: without it, clients outside the network get " +
        "addresses that they cannot reach",
    );
  }
  for (const other of ["rpcPort", "httpPort"] as const) {
    if (config.externalPort === 0 || config.externalPort === "auto") continue;
    if (config.externalPort !== config[other]) continue;
    problems.push(
      `--external-port and --${keyOf(other)} are both ${config.externalPort}: clients outside the ` +
        "network are recognised by the port, so use another one",
    );
  }
  if (config.httpPort !== 0 && config.httpPort === config.rpcPort) {
    problems.push(
      `--http-port and --rpc-port are both ${config.rpcPort}: the RPC port also serves HTTP, ` +
        "so remove --http-port or use another port",
    );
  }
}

function autopilotProblems(config: AgentConfig): string[] {
  const { autopilotRemoveAfter: afterMs, autopilotVotersMin, bootstrapExpect } = config;
  if (afterMs === 0) return [];
  const problems: string[] = [];
  if (afterMs < limits.autopilotRemoveAfterMsMin) {
    problems.push(
      `--autopilot-remove-after ${afterMs}ms is too short, because it would remove servers that only ` +
        `restart: set ${limits.autopilotRemoveAfterMsMin / 1_000}s or more`,
    );
  }
  const least = Math.max(bootstrapExpect, 1);
  if (autopilotVotersMin < least) {
    problems.push(
      `--autopilot-voters-min ${autopilotVotersMin} is less than the number of voters that the ` +
        `cluster begins with: set ${least} or more`,
    );
  }
  return problems;
}

function archiveProblems(config: AgentConfig): string[] {
  const { archive, archiveRestore, archiveCredentials, archiveEncryption, dataDir } = config;
  const problems: string[] = [];
  if (archiveRestore && archive === "") {
    problems.push("--archive-restore is given without --archive: set both");
  }
  // A new server of a cluster must get the log from the others. A take-over would end their archiving.
  if (archiveRestore && hasOthers(config)) {
    problems.push(
      "--archive-restore is for a single server, but --start-join-addrs names others: remove one of " +
        "them. To restore a cluster, use proglog restore --take-over",
    );
  }
  if (archiveCredentials !== "env" && archive === "") {
    problems.push("--archive-credentials is given without --archive: set both");
  }
  if (archiveEncryption !== "default" && archive === "") {
    problems.push("--archive-encryption is given without --archive: set both");
  }
  if (archive === "" || archive.includes("://")) return problems;
  if (archive === "-" || /\.tar$/i.test(archive)) {
    problems.push(
      `--archive ${archive} is a tar file, which cannot be continued: use s3://bucket/prefix or a directory`,
    );
  }
  if (`${resolve(archive)}${sep}`.startsWith(`${resolve(dataDir)}${sep}`)) {
    problems.push(
      `--archive ${archive} is in the data directory, and would be lost with it: use another disk`,
    );
  }
  if (
    config.archiveEndpoint !== "" ||
    config.archiveRegion !== "" ||
    archiveCredentials !== "env" ||
    archiveEncryption !== "default" ||
    config.archiveKmsKey !== ""
  ) {
    problems.push(
      `--archive ${archive} is a directory, but an endpoint, a region, credentials or encryption for S3 are set: ` +
        "write s3://bucket/prefix, or remove them",
    );
  }
  return problems;
}

function didYouMean(word: string, known: Iterable<string>): string {
  const meant = nearest(word, known);
  return meant === undefined ? "" : ` (did you mean ${meant}?)`;
}

function nonEmpty(value: string | undefined): string | undefined {
  return value === "" ? undefined : value;
}

/** A value for an error message: short, on one line. */
function shown(value: unknown): string {
  const text = JSON.stringify(value) as string | undefined;
  return (text ?? typeof value).slice(0, SHOWN_CHARS_MAX);
}

type Advertised = Extract<SettingName, `advertise${string}`>;

const ADVERTISED: readonly Advertised[] = [
  "advertiseRpcAddr",
  "advertiseHttpAddr",
  "advertiseGossipAddr",
  "advertiseExternalAddr",
  "advertiseKafkaAddr",
];
/** Other servers connect to these. Clients may all be on this machine, so their addresses may be loopback. */
const FOR_SERVERS: readonly Advertised[] = ["advertiseRpcAddr", "advertiseGossipAddr"];

/**
 * Problems of the advertised addresses: no port, an unspecified address such as 0.0.0.0, a loopback address
 * where other machines need this server, and the same address for gossip and another protocol.
 */
function advertisedProblems(config: AgentConfig): readonly string[] {
  const problems: string[] = [];
  const bound = parseAddress(config.bindAddr);
  const isReachedByOthers = bound !== undefined && !isLoopback(bound.host) && hasOthers(config);
  for (const name of ADVERTISED) {
    const given = `--${keyOf(name)} ${config[name]}`;
    const told = parseAddress(config[name]);
    if (told === undefined) continue;
    if (isEverywhere(told.host)) {
      problems.push(
        `${given} is not an address to connect to: use the name or the address of this host`,
      );
    } else if (told.port === 0) {
      problems.push(`${given} has port 0, which nothing can connect to: use the real port`);
    } else if (isReachedByOthers && FOR_SERVERS.includes(name) && isLoopback(told.host)) {
      problems.push(
        `${given} is a loopback address, but --bind-addr ${config.bindAddr} is not: other servers would ` +
          "connect to their own machines",
      );
    }
  }
  return [...problems, ...sharedWithGossip(config)];
}

/** Gossip cannot share a port with another protocol. */
function sharedWithGossip(config: AgentConfig): string[] {
  const { advertiseGossipAddr, bindAddr } = config;
  const gossipAddr = advertiseGossipAddr || bindAddr;
  const setting = advertiseGossipAddr === "" ? "--bind-addr" : "--advertise-gossip-addr";
  // Port 0 stands for any free port, so it cannot be the same as another one.
  if (parseAddress(gossipAddr)?.port === 0) return [];
  return ADVERTISED.filter(
    (name) => name !== "advertiseGossipAddr" && config[name] === gossipAddr,
  ).map(
    (name) =>
      `--${keyOf(name)} and ${setting} are both ${gossipAddr}: gossip needs a port of its own, so ` +
      "use another one",
  );
}

function hasOthers({ startJoinAddrs, bootstrapExpect }: AgentConfig): boolean {
  return startJoinAddrs.length > 0 || bootstrapExpect > 1;
}

function isEverywhere(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}
