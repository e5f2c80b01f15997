import { readFile, stat } from "node:fs/promises";
import { homedir } from "node:os";
import {
  checkTyped,
  decodeText,
  escapeInvisible,
  expandPath,
  findKafkaSetting,
  isUnlimited,
  misconfigured,
  nearest,
  ProglogError,
  serverSettingHint,
  withoutInvisible,
  zeroKeepsAll,
} from "#base";
import * as authLimits from "../../server/auth/limits.ts";
import { conflictsOf } from "./conflicts.ts";
import { pathExists } from "./path-exists.ts";
import { keyOf, SETTINGS, variableOf } from "./settings.ts";
import type { AgentConfig, SettingName } from "./settings.ts";

/** Where settings come from, from the lowest precedence to the highest. */
export interface ConfigSources {
  /** Overrides the built-in defaults. */
  readonly defaults?: Partial<AgentConfig> | undefined;
  /**
   * A YAML or JSON file with keys such as `data-dir`.
   * @defaultValue the file in `PROGLOG_CONFIG_FILE`, if set
   */
  readonly configFile?: string | undefined;
  /** Environment variables. Unknown ones that begin with `PROGLOG_` are errors. */
  readonly env?: Readonly<Record<string, string | undefined>> | undefined;
  /** Values keyed by setting name (`dataDir`), either as strings or already parsed. */
  readonly flags?: Readonly<Record<string, unknown>> | undefined;
  /**
   * Called for each valid value that is probably a mistake.
   * @defaultValue emits a process warning
   */
  readonly onWarning?: ((text: string) => void) | undefined;
}

/** Known variables with the prefix `PROGLOG_` that are not settings of the agent. */
const OTHER_VARIABLES = new Set([
  "PROGLOG_CONFIG_FILE",
  // The server that client commands connect to.
  "PROGLOG_ADDRESS",
  // The certificates that client commands use.
  "PROGLOG_TLS_CA_FILE",
  "PROGLOG_TLS_CERT_FILE",
  "PROGLOG_TLS_KEY_FILE",
  "PROGLOG_TLS_SERVER_NAME",
  "PROGLOG_USERNAME",
  "PROGLOG_PASSWORD",
  "PROGLOG_TOKEN",
  "PROGLOG_TOKEN_FILE",
  "PROGLOG_REGISTRY_USER_INFO",
  // Makes tests fail if optional programs are missing.
  "PROGLOG_REQUIRE_ALL",
]);

/** Error messages truncate values to this length, which is enough to recognise them. */
const SHOWN_CHARS_MAX = 80;

/** The system lookups needed to interpret a path setting: the home directory for `~`, and an existence check. */
const PATH_LOOKUP = { home: homedir, exists: pathExists };

const NAMES = Object.keys(SETTINGS) as SettingName[];
const NAMES_BY_KEY = new Map(NAMES.map((name) => [keyOf(name), name]));

/** A value, and its source for messages, such as `--data-dir` or `PROGLOG_DATA_DIR`. */
interface Given {
  readonly value: unknown;
  readonly source: string;
}

/** The values and errors collected from the sources read so far. */
interface Gathered {
  readonly given: Map<SettingName, Given>;
  readonly problems: string[];
}

/**
 * Merges and validates settings from a file, environment variables and flags.
 *
 * @throws `CONFIGURATION` with a message that lists all problems.
 * @example
 * ```ts
 * import { loadConfig, startAgent } from "proglog/agent";
 *
 * await using agent = await startAgent(await loadConfig({ env: process.env }));
 * ```
 */
export async function loadConfig(sources: ConfigSources): Promise<AgentConfig> {
  const gathered: Gathered = { given: new Map(), problems: [] };
  const env = sources.env ?? {};
  const configFile = sources.configFile ?? (env["PROGLOG_CONFIG_FILE"] || undefined);
  if (configFile !== undefined) {
    const file = expandPath(configFile, PATH_LOOKUP);
    takeFile(await parseConfigFile(await readConfigFile(file), file), file, gathered);
  }
  takeVariables(env, gathered);
  takeNamed(sources.flags ?? {}, (name) => `--${keyOf(name)}`, gathered);
  checkTypedValues(gathered);
  checkRackFlag(gathered);
  const warnings = [...checkAmbiguous(gathered), ...ignoredKafkaVariables(env, gathered)];
  const config = finish(gathered, sources.defaults);
  const { onWarning = (text: string) => process.emitWarning(text, "ProglogWarning") } = sources;
  for (const text of warnings) onWarning(text);
  return config;
}

/**
 * Checks for easily misunderstood numbers in settings that control data deletion: a small duration without a unit, or a
 * retention of 0. Returns the warnings, and adds errors to `problems`.
 *
 * The check needs the values as the user wrote them. By the time `completeConfig` runs, `30ms` has become 30 and
 * `unlimited` has become 0, which would look like those mistakes.
 */
function checkAmbiguous({ given, problems }: Gathered): string[] {
  const warnings: string[] = [];
  for (const [name, { value, source }] of given) {
    const { schema, isRetention, needsUnit = false } = SETTINGS[name];
    const result = schema.safeParse(value);
    if (!result.success || typeof result.data !== "number" || isUnlimited(value)) continue;
    const ms = result.data;
    if (ms === 0 && isRetention === true) warnings.push(zeroKeepsAll(source));
    if (!needsUnit || ms === 0 || ms >= 1_000) continue;
    const number = String(value);
    if (/[a-z]/.test(number)) continue;
    const example = isRetention === true ? `${number}d for days` : `${number}s for seconds`;
    const text = `${source}: ${number} has no unit, so it means milliseconds: specify ${example}, or ${number}ms`;
    problems.push(text);
  }
  return warnings;
}

/** Rejects an empty `--rack`. It means that a lookup of the zone has failed, which would otherwise go unnoticed. */
function checkRackFlag({ given, problems }: Gathered): void {
  const { value, source } = given.get("rack") ?? {};
  if (source !== "--rack" || value !== "") return;
  problems.push(
    "--rack is empty: specify a name, or omit the flag. In Kubernetes, check that the pod has the label " +
      "topology.kubernetes.io/zone",
  );
}

/** Adds the defaults and checks all values, for a program that embeds an agent. Throws `CONFIGURATION`. */
export function completeConfig(settings: Partial<AgentConfig>): AgentConfig {
  const gathered: Gathered = { given: new Map(), problems: [] };
  takeNamed(settings, (name) => name, gathered);
  return finish(gathered);
}

/**
 * Expands `~` in paths, and rejects text that a schema accepts although it is mistyped, such as a quoted name. Values
 * that a program passes to `completeConfig` are taken literally.
 */
function checkTypedValues({ given, problems }: Gathered): void {
  for (const [name, { value, source }] of given) {
    const { schema, isPath = false, isSecret = false } = SETTINGS[name];
    const result = schema.safeParse(value);
    // `finish` reports invalid values.
    if (!result.success) continue;
    try {
      for (const text of [result.data].flat()) {
        if (typeof text !== "string") continue;
        if (isPath) given.set(name, { value: expandPath(text, PATH_LOOKUP), source });
        else checkTyped(text, { isSecret });
      }
    } catch (error) {
      given.delete(name);
      problems.push(`${source}: ${ProglogError.from(error).message}`);
    }
  }
}

async function readConfigFile(file: string): Promise<string> {
  const name = `the configuration file ${file}`;
  let content: Buffer;
  try {
    const { size } = await stat(file);
    if (size > authLimits.configFileBytesMax) {
      throw new Error(`it has ${size} bytes; at most ${authLimits.configFileBytesMax} are allowed`);
    }
    content = await readFile(file);
  } catch (cause) {
    const problem =
      (cause as NodeJS.ErrnoException).code === "ENOENT"
        ? "does not exist (ENOENT): check the path in --config-file or PROGLOG_CONFIG_FILE"
        : `cannot be read: ${ProglogError.from(cause).message}`;
    throw misconfigured(`${name} ${problem}`, cause);
  }
  return decodeText(content, name, "CONFIGURATION");
}

async function parseConfigFile(text: string, file: string): Promise<unknown> {
  if (isProperties(text)) return text;
  try {
    if (file.toLowerCase().endsWith(".json")) return JSON.parse(text);
    // The YAML parser is loaded lazily, to speed up startup.
    const { parse } = await import("yaml");
    // The parser's warnings would print lines of the file, which may be secret, on standard error.
    return parse(text, { logLevel: "error" });
  } catch (cause) {
    const problem = withoutExcerpt(ProglogError.from(cause).message);
    throw allOf([`the configuration file ${file}: ${problem}`]);
  }
}

function allOf(problems: readonly string[]): ProglogError {
  const cause = new AggregateError(problems.map((problem) => new Error(problem)));
  return new ProglogError("CONFIGURATION", problems.join("\n"), { cause });
}

/**
 * Removes excerpts of the configuration file from a parser's error message, because they could reveal a gossip key. The
 * `yaml` package appends whole lines of the file, and `JSON.parse` quotes a few characters.
 */
function withoutExcerpt(message: string): string {
  const [line = ""] = message.split("\n", 1);
  return line.replace(/, (?:\.\.\.)?".*$/, "").replace(/:$/, "");
}

function takeFile(content: unknown, file: string, { given, problems }: Gathered): void {
  // An empty file, or one with comments only.
  if (content === null || content === undefined) return;
  if (typeof content !== "object" || Array.isArray(content)) {
    problems.push(`${file} must contain settings, one per line, like "rpc-port: 8400"`);
    if (typeof content === "string") problems.push(...propertiesHints(content, file));
    return;
  }
  for (const [key, value] of Object.entries(content) as [string, unknown][]) {
    const name = NAMES_BY_KEY.get(key);
    if (name === undefined) {
      const problem =
        nestedSetting(key, value) ?? unknownSetting(key, NAMES_BY_KEY.keys(), (each) => each);
      problems.push(`${file}: ${problem}`);
    } else if (value !== null) {
      given.set(name, { value, source: `${file}: ${key}` });
    }
  }
}

/** Describes the mistake if settings are nested under their prefix, such as `port` under `kafka` for `kafka-port`. */
function nestedSetting(key: string, value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const joined = Object.keys(value).map((inner) => `${key}-${inner}`);
  const keys = joined.filter((each) => NAMES_BY_KEY.has(each));
  if (keys.length === 0) return undefined;
  return `unknown setting ${key} (settings cannot be nested: use ${keys.join(", ")})`;
}

/** Whether the first setting has the form `name=value`, as in Kafka's `server.properties`. */
function isProperties(text: string): boolean {
  const first = text.split("\n").find((line) => /^\s*[^\s#]/.test(line));
  return /^[\w.-]+ *=/.test(first ?? "");
}

/**
 * Returns a hint for each Kafka setting in a properties file, naming the proglog equivalent. The hints omit the
 * settings' values, which may be secret.
 */
function propertiesHints(text: string, file: string): string[] {
  return [...new Set(text.match(/^[\w.-]+(?= *=)/gm))].flatMap((key) => {
    const hint = NAMES_BY_KEY.has(key) ? undefined : serverSettingHint(key, (each) => each);
    return hint === undefined ? [] : [`${file}: unknown setting ${key} (${hint})`];
  });
}

/**
 * Returns a warning for each `KAFKA_*` environment variable, as used by Kafka's container images, unless the equivalent
 * proglog setting is also set. Such a variable is not an error, because it may be meant for another program. TLS and
 * SASL variables cause no warning, because Kafka clients use the same names.
 */
function ignoredKafkaVariables(env: NodeJS.ProcessEnv, { given }: Gathered): string[] {
  return Object.keys(env).flatMap((variable) => {
    if (!/^KAFKA_(?!SSL_|SASL_)/.test(variable) || !env[variable]) return [];
    const name = NAMES_BY_KEY.get(findKafkaSetting(variable)?.server ?? "");
    if (name === undefined || given.has(name)) return [];
    return [`${variable} is ignored: ${serverSettingHint(variable, variableOf)}`];
  });
}

function takeVariables(env: NodeJS.ProcessEnv, { given, problems }: Gathered): void {
  const names = new Map(NAMES.map((name) => [variableOf(name), name]));
  for (const [variable, value] of Object.entries(env)) {
    // Treat an empty variable as unset, because Docker Compose files and Helm charts pass unset values as empty
    // strings.
    if (value === undefined || value === "") continue;
    // A name that only seems to begin with the prefix is an error too, because ignoring it could switch off an ACL.
    if (!withoutInvisible(variable).startsWith("PROGLOG_")) continue;
    if (OTHER_VARIABLES.has(variable) || isServiceLink(variable, value)) continue;
    const name = names.get(variable);
    if (name !== undefined) given.set(name, { value, source: variable });
    else problems.push(unknownSetting(variable, [...names.keys(), ...OTHER_VARIABLES], variableOf));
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

/**
 * Adds the values of `named`, which is keyed by setting name, to `gathered`. `spell` converts a setting name to the
 * form that error messages should show, such as `--data-dir`.
 */
function takeNamed(named: object, spell: (name: string) => string, gathered: Gathered): void {
  for (const [name, value] of Object.entries(named) as [SettingName, unknown][]) {
    if (value === undefined) continue;
    const source = spell(name);
    if (NAMES.includes(name)) {
      gathered.given.set(name, { value, source });
    } else {
      gathered.problems.push(
        unknownSetting(source, NAMES.map(spell), (key) => spell(NAMES_BY_KEY.get(key) ?? key)),
      );
    }
  }
}

function finish({ given, problems }: Gathered, defaults: Partial<AgentConfig> = {}): AgentConfig {
  const config: Record<string, unknown> = {};
  for (const name of NAMES) {
    const { schema, fallback, isSecret = false } = SETTINGS[name];
    const from = given.get(name);
    if (from === undefined) {
      config[name] = defaults[name] ?? fallback();
      continue;
    }
    const result = schema.safeParse(from.value);
    if (result.success) {
      config[name] = result.data;
    } else {
      const issue = result.error.issues[0]?.message ?? "is not valid";
      problems.push(`${from.source}: ${isSecret ? "the value" : shown(from.value)} ${issue}`);
    }
  }
  if (!given.has("kafkaTopicRetentionMs")) config.kafkaTopicRetentionMs ||= config.topicRetentionMs;
  if (!given.has("kafkaTopicRetentionBytes")) {
    config.kafkaTopicRetentionBytes ||= config.topicRetentionBytes;
  }
  if (problems.length === 0) problems.push(...conflictsOf(config as unknown as AgentConfig));
  if (problems.length > 0) throw allOf(problems);
  return config as unknown as AgentConfig;
}

function unknownSetting(
  word: string,
  known: Iterable<string>,
  spell: (key: string) => string,
): string {
  const problem = `unknown setting ${escapeInvisible(word)}`;
  const hint = serverSettingHint(word, spell);
  if (hint !== undefined) return `${problem} (${hint})`;
  const meant = nearest(word, known);
  return meant === undefined ? problem : `${problem} (did you mean ${meant}?)`;
}

/** A value for an error message: short, on one line. */
function shown(value: unknown): string {
  const text = JSON.stringify(value) as string | undefined;
  return escapeInvisible(text ?? typeof value).slice(0, SHOWN_CHARS_MAX);
}
