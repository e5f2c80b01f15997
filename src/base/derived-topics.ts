/**
 * A *derived topic* holds records that the server has copied from another topic, its *source*. Dead-letter topics are
 * the only kind so far. All logic that maps derived topics to their sources is in this file.
 *
 * A derived topic's name contains its source's name. So the source can be determined even after it or the consumer
 * group is deleted, and for topics created by 0.3.0. Further metadata is stored in topic settings, which older servers
 * preserve and ignore.
 */
import { hashBytes } from "./consumer/hash.ts";
import { rejected } from "./errors.ts";
import { topicNameCharsMax } from "./limits.ts";
import { keepsUnfinished } from "./retention.ts";
import type { TopicLookup, TopicSettings } from "./topic.ts";

/** A comma-separated list of source topics. It is visible to clients, so that mirrors and exports preserve it. */
export const SOURCES_SETTING = "proglog.sources";

/**
 * Settings with this prefix are *notes*: internal metadata that no API can change, and whose stored values are hidden.
 */
export const DERIVED_NOTE = "proglog.derived.";
/** Marks an ordinary, client-created topic whose name happens to match the pattern of dead-letter topic names. */
const FOREIGN = `${DERIVED_NOTE}foreign`;
/** Like `SOURCES_SETTING`, for a client-created topic to which the server has also appended dead letters. */
const SHARED = `${DERIVED_NOTE}shared`;
/**
 * `CREATED` stores when the server created the topic, in ms since 1970. `OWNER` stores the authenticated client on
 * whose behalf it did so.
 */
const CREATED = `${DERIVED_NOTE}created`;
const OWNER = `${DERIVED_NOTE}owner`;
/** The fields of an `Expiry`, comma-separated. */
const EXPIRY = `${DERIVED_NOTE}expiry`;
/** The fields of a `PlannedExpiry`, comma-separated. */
const PLANNED = `${DERIVED_NOTE}planned`;
/** The time from which an `Expiry` counts. Clients see it next to `retention.ms`, but it is not stored as a setting. */
const RETENTION_START = `${DERIVED_NOTE}retention.start`;

/** Matches `<topic>.<group>.dead`. This is unambiguous, because group names contain no dots. */
const DEAD_TOPIC = /^(.+)\.([\w-]+)\.dead$/;
const HASH = /-[0-9a-z]+$/;

const encoder = new TextEncoder();

/** `<topic>.<group>.dead`. If that is too long, the end of the topic's name is replaced by its hash. */
export function deadTopicOf({ topic, name }: { topic: string; name: string }): string {
  const suffix = `.${name}.dead`;
  if (topic.length + suffix.length <= topicNameCharsMax) return topic + suffix;
  const hash = `-${hashBytes(encoder.encode(topic), 0, topic.length).toString(36)}`;
  return topic.slice(0, topicNameCharsMax - suffix.length - hash.length) + hash + suffix;
}

/** Whether the name has the form of a derived topic's name, `<topic>.<group>.dead`. */
export function isDerivedName(name: string): boolean {
  return name.endsWith(".dead") && name.length <= topicNameCharsMax && DEAD_TOPIC.test(name);
}

/**
 * Returns the topics whose records may have been copied into the topic `name`: its source, then that source's source,
 * and so on. These topics may no longer exist.
 *
 * Any topic named like a dead-letter topic is assumed to have a source, even if a client created it. This is because
 * 0.3.0 leaders and mirrors append dead letters to it without recording that in its settings. Clients can also append
 * their own records, so only a record's headers show whether it was copied from a source.
 */
export function sourcesOf(name: string, topics?: TopicLookup): readonly string[] {
  const sources = new Set<string>();
  for (let at: string | undefined = name; at !== undefined && isDerivedName(at);) {
    const known = knownSources(at, topics);
    // Continue from the last topic in the chain. That topic may itself have received dead letters from another topic
    // after the chain was stored.
    const last = known.at(-1);
    at = last === undefined || sources.has(last) ? undefined : last;
    for (const source of known) sources.add(source);
  }
  return [...sources];
}

function knownSources(name: string, topics: TopicLookup | undefined): readonly string[] {
  const settings = topics?.named(name)?.settings;
  const stored = listIn(name, settings?.[SOURCES_SETTING]) ?? listIn(name, settings?.[SHARED]);
  if (stored !== undefined) return stored;
  const [, stem = ""] = DEAD_TOPIC.exec(name) ?? [];
  if (settings !== undefined && name.length === topicNameCharsMax) {
    const start = stem.replace(HASH, "");
    for (const other of topics?.listed?.names ?? []) {
      if (other.startsWith(start) && isSourceOf(name, other)) return [other];
    }
  }
  return [stem];
}

/**
 * Parses the comma-separated sources of the topic `name`. Returns undefined unless each topic is named as a dead-letter
 * topic of the next. For example, `a.g.dead.h.dead` may list `a.g.dead,a`. Without this check, a client could supply a
 * false list to conceal where the records came from.
 */
function listIn(name: string, setting: string | undefined): readonly string[] | undefined {
  const sources = setting?.split(",");
  const fits = sources?.every((source, at) => isSourceOf(sources[at - 1] ?? name, source));
  return fits === true ? sources : undefined;
}

function isSourceOf(name: string, topic: string): boolean {
  const group = DEAD_TOPIC.exec(name)?.[2];
  return group !== undefined && deadTopicOf({ topic, name: group }) === name;
}

/**
 * Classifies an existing topic whose name is that of a dead-letter topic of `source`.
 *
 * - `derived`: it was created to hold the dead letters of `source`.
 * - `foreign`: a client created it for its own records, and this version has appended no dead letters to it.
 * - `shared`: a client created it for its own records, but it may also hold dead letters of `source`.
 * - `taken`: it holds the dead letters of another source, which maps to the same dead-letter topic name.
 * - `unknown`: it was created by 0.3.0 or earlier, which did not record its purpose.
 */
export function relationOf(
  { name, settings }: { readonly name: string; readonly settings: TopicSettings },
  source: string,
): "derived" | "foreign" | "shared" | "taken" | "unknown" {
  const own = listIn(name, settings[SOURCES_SETTING]);
  const sources = own ?? listIn(name, settings[SHARED]);
  if (sources === undefined) return FOREIGN in settings ? "foreign" : "unknown";
  if (sources[0] !== source) return "taken";
  return own === undefined ? "shared" : "derived";
}

/** The setting that lists a topic's sources. Store it before copying the first record from `source` into the topic. */
export function settingsForCopies(
  relation: "derived" | "shared",
  source: string,
  topics: TopicLookup,
): TopicSettings {
  const sources = [source, ...sourcesOf(source, topics)].join(",");
  return { [relation === "derived" ? SOURCES_SETTING : SHARED]: sources };
}

/**
 * Returns the settings to apply when a client creates or changes a topic with the settings `given`. `present` holds the
 * current settings, and is undefined for a new topic. Throws `INVALID_ARGUMENT` if the client tries to change the
 * sources of a derived topic.
 */
export function settingsOfClient(
  name: string,
  given: TopicSettings,
  present?: TopicSettings,
): TopicSettings {
  if (!isDerivedName(name)) return given;
  const isDerived = listIn(name, present?.[SOURCES_SETTING]) !== undefined;
  const sources = present?.[isDerived ? SOURCES_SETTING : SHARED];
  if (sources !== undefined && (given[SOURCES_SETTING] || sources) !== sources) {
    const message = `${SOURCES_SETTING} of "${name}" must remain "${sources}", because the topic contains records copied from those source topics`;
    throw rejected(message);
  }
  // Ignore attempts to change or remove internal settings. Tools make such attempts by accident: they write back the
  // settings that an older server returned, or remove every setting that they do not recognize.
  const isKept = (setting: string): boolean =>
    setting.startsWith(DERIVED_NOTE) || (isDerived && setting === SOURCES_SETTING);
  const settings = Object.fromEntries(Object.entries(given).filter(([each]) => !isKept(each)));
  if (present === undefined) return { ...settings, [FOREIGN]: "true" };
  const expiry = expiryOf(present);
  const { "retention.ms": retention, ...others } = settings;
  if (expiry === undefined || retention === undefined) return settings;
  // The client is writing back the `retention.ms` that `shownExpiry` reported. Do not store it: a real retention would
  // count from each record's append time, and would keep deleting records if the consumer group were recreated.
  if (Number(retention) === expiry.keptMs) return others;
  // An empty value asks to remove the reported `retention.ms`. That setting is not stored, so removing it would leave
  // the expiry in effect. Store -1 (keep forever) instead, which disables the expiry.
  return { ...others, "retention.ms": retention === "" ? "-1" : retention };
}

/**
 * The internal settings that record when, and for which client, the server created a derived topic. `owner` is empty if
 * clients are anonymous.
 */
export function notesOfCreation(owner: string, nowMs: number): TopicSettings {
  return { [CREATED]: String(Math.floor(nowMs)), ...(owner !== "" && { [OWNER]: owner }) };
}

/**
 * Returns the authenticated client on whose behalf the server created the topic. Returns undefined if the topic was
 * created directly by a client, or by an older server.
 */
export function ownerOfDerived(settings: TopicSettings): string | undefined {
  return CREATED in settings ? (settings[OWNER] ?? "") : undefined;
}

/**
 * Schedules the deletion of a dead-letter topic's records after its consumer group is gone and no more dead letters
 * arrive. The records are kept until `atMs + keptMs`.
 */
export interface Expiry {
  readonly atMs: number;
  readonly keptMs: number;
  /**
   * The Raft term of the last leader that confirmed that the consumer group no longer exists. Records are deleted only
   * while this is the current term. In a later term, the group may have been recreated under a 0.3.0 leader, which
   * would not have cancelled the expiry.
   */
  readonly term: number;
}

/**
 * Encodes an expiry as an internal setting. `retention.ms` cannot be used for this, because a 0.3.0 leader would keep
 * applying it after the consumer group has been recreated.
 */
export function settingsOfExpiry({ atMs, keptMs, term }: Expiry): TopicSettings {
  return { [EXPIRY]: `${atMs},${keptMs},${term}` };
}

/** The topic's expiry. Undefined if it has none, or if an administrator set a retention or disabled deletion. */
export function expiryOf(settings: TopicSettings): Expiry | undefined {
  if (!(EXPIRY in settings) || !mayExpire(settings)) return undefined;
  const [atMs = NaN, keptMs = NaN, term = NaN] = settings[EXPIRY].split(",").map(Number);
  return { atMs, keptMs, term };
}

/**
 * How long a dead-letter topic will keep its records after it stops receiving dead letters. The period depends on the
 * source topic's retention. It is stored in advance, because the source topic may be deleted first, or the leader may
 * fail before it can store the `Expiry`.
 */
export interface PlannedExpiry {
  readonly sourceId: number;
  readonly keptMs: number;
}

export function plannedExpiryOf(settings: TopicSettings): PlannedExpiry | undefined {
  if (!(PLANNED in settings)) return undefined;
  const [sourceId = NaN, keptMs = NaN] = settings[PLANNED].split(",").map(Number);
  return { sourceId, keptMs };
}

/**
 * Returns the settings change that stores `plan`, or that removes the stored plan if `plan` is undefined. Returns
 * undefined if the settings are already up to date.
 */
export function withPlannedExpiry(
  settings: TopicSettings,
  plan: PlannedExpiry | undefined,
): TopicSettings | undefined {
  const note = plan === undefined ? "" : `${plan.sourceId},${plan.keptMs}`;
  return note === (settings[PLANNED] ?? "") ? undefined : { [PLANNED]: note };
}

/** The synthetic settings that show an expiry to clients, in addition to the stored settings. */
export function shownExpiry(settings: TopicSettings): TopicSettings {
  const expiry = expiryOf(settings);
  if (expiry === undefined) return {};
  const start = new Date(expiry.atMs).toJSON();
  return { "retention.ms": String(expiry.keptMs), [RETENTION_START]: start };
}

/**
 * Removes the settings added by `shownExpiry`. A mirror of the topic would otherwise store them as a real retention,
 * and keep deleting records after the consumer group is recreated.
 */
export function withoutShownExpiry(settings: TopicSettings): TopicSettings {
  if (!(RETENTION_START in settings)) return settings;
  const isShown = (name: string): boolean => name === "retention.ms" || name === RETENTION_START;
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !isShown(name)));
}

/**
 * Whether an `Expiry` may apply to the topic. The server must have created it, and no administrator may have set its
 * retention or disabled deletion.
 */
export function mayExpire(settings: TopicSettings): boolean {
  if (keepsUnfinished(settings)) return false;
  const policy = settings["cleanup.policy"] ?? "delete";
  return CREATED in settings && !("retention.ms" in settings) && policy.includes("delete");
}

/** Returns the settings change that cancels the topic's expiry, or undefined if no expiry is stored. */
export function withoutExpiry(settings: TopicSettings): TopicSettings | undefined {
  return EXPIRY in settings ? { [EXPIRY]: "" } : undefined;
}
