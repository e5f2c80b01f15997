/**
 * A derived topic holds copies that the server makes of another topic's records. That topic is its *source*.
 * Dead-letter queues are the only kind so far, and only this file knows which topic derives from which.
 *
 * A derived topic's name contains its source, so the relation outlives the group and the source, and also holds for
 * topics created by 0.3.0. Settings record what the name cannot. Older servers preserve and ignore them.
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
/** Marks a topic that a client created for its own records, although its name looks like a derived topic's. */
const FOREIGN = `${DERIVED_NOTE}foreign`;
/** Like `SOURCES_SETTING`, for a client-created topic into which the server has also written copies. */
const SHARED = `${DERIVED_NOTE}shared`;
/** When the server created the topic, in ms since 1970, and for which subject. */
const CREATED = `${DERIVED_NOTE}created`;
const OWNER = `${DERIVED_NOTE}owner`;
/** The fields of an `Expiry`, comma-separated. */
const EXPIRY = `${DERIVED_NOTE}expiry`;
/** The fields of a `PlannedExpiry`, comma-separated. */
const PLANNED = `${DERIVED_NOTE}planned`;
/** Shown and never stored: the time from which the `retention.ms` of an `Expiry` counts. */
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

/** Whether a derived topic can have the name. */
export function isDerivedName(name: string): boolean {
  return name.endsWith(".dead") && name.length <= topicNameCharsMax && DEAD_TOPIC.test(name);
}

/**
 * The topics whose records may have been copied into a topic: its source first, then that source's sources. They may no
 * longer exist. The name decides even for a topic that a client created, because a 0.3.0 leader or a mirror writes
 * copies into it without a note. Clients can append to any such topic, so only a record's headers prove that it is a
 * copy.
 */
export function sourcesOf(name: string, topics?: TopicLookup): readonly string[] {
  const sources = new Set<string>();
  for (let at: string | undefined = name; at !== undefined && isDerivedName(at);) {
    const known = knownSources(at, topics);
    // The last source may have gained a source of its own since the list was stored.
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
 * Parses a source list. Returns undefined unless each item is a valid source of the previous one, so that a
 * client-supplied list cannot hide the real sources.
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
 * What a topic with the name of a derived one is to a source.
 *
 * - `derived`: it was made for the copies.
 * - `foreign`: it was made for something else, and this version has written no copies to it.
 * - `shared`: it was made for something else, and may have copies.
 * - `taken`: it has the copies of another source, whose name gives the same one.
 * - `unknown`: 0.3.0 or an earlier release has created it.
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

/** The settings that a topic needs before it gets the first copy of a record of `source`. */
export function settingsForCopies(
  relation: "derived" | "shared",
  source: string,
  topics: TopicLookup,
): TopicSettings {
  const sources = [source, ...sourcesOf(source, topics)].join(",");
  return { [relation === "derived" ? SOURCES_SETTING : SHARED]: sources };
}

/**
 * The settings of a client's request for a topic, as they take effect. `present` is undefined for a new
 * topic. Throws `INVALID_ARGUMENT` if they would give the topic another source.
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
  // Ignore changes to internal settings, because tools write back what an older server showed them, and remove settings
  // that they do not know.
  const isKept = (setting: string): boolean =>
    setting.startsWith(DERIVED_NOTE) || (isDerived && setting === SOURCES_SETTING);
  const settings = Object.fromEntries(Object.entries(given).filter(([each]) => !isKept(each)));
  if (present === undefined) return { ...settings, [FOREIGN]: "true" };
  const expiry = expiryOf(present);
  const { "retention.ms": retention, ...others } = settings;
  if (expiry === undefined || retention === undefined) return settings;
  // Do not store the displayed retention: it would count from each append, and still apply if the group returned.
  if (Number(retention) === expiry.keptMs) return others;
  // Removing the shown limit must end the expiry.
  return { ...others, "retention.ms": retention === "" ? "-1" : retention };
}

/** The notes for a topic that the server creates. `owner` is empty if clients are anonymous. */
export function notesOfCreation(owner: string, nowMs: number): TopicSettings {
  return { [CREATED]: String(Math.floor(nowMs)), ...(owner !== "" && { [OWNER]: owner }) };
}

/** The subject for which the server created the topic; undefined if a client or an older server created it. */
export function ownerOfDerived(settings: TopicSettings): string | undefined {
  return CREATED in settings ? (settings[OWNER] ?? "") : undefined;
}

/** A derived topic that no longer receives copies is kept until `keptMs` after `atMs`. */
export interface Expiry {
  readonly atMs: number;
  readonly keptMs: number;
  /**
   * The term of the last leader that confirmed that the group is gone. Records are removed only in this term, because
   * the group may since have been recreated under a 0.3.0 leader, which would not update the note.
   */
  readonly term: number;
}

/** An expiry is stored as a note, because a 0.3.0 leader would apply a retention even after the group has returned. */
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
 * The expiry that starts once the topic stops receiving copies. It is stored in advance, because the source may be
 * deleted by then, or the leader may fail before it stores the `Expiry`.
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

/** The changes that store or remove the plan; undefined if none is needed. */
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
 * Removes the settings added by `shownExpiry`. A copy of the topic would otherwise keep that retention even after the
 * group is recreated.
 */
export function withoutShownExpiry(settings: TopicSettings): TopicSettings {
  if (!(RETENTION_START in settings)) return settings;
  const isShown = (name: string): boolean => name === "retention.ms" || name === RETENTION_START;
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !isShown(name)));
}

/** Whether the server has created the topic, and no administrator has decided how long it is kept. */
export function mayExpire(settings: TopicSettings): boolean {
  if (keepsUnfinished(settings)) return false;
  const policy = settings["cleanup.policy"] ?? "delete";
  return CREATED in settings && !("retention.ms" in settings) && policy.includes("delete");
}

/** The changes that undo `settingsOfExpiry`; undefined if there is nothing to undo. */
export function withoutExpiry(settings: TopicSettings): TopicSettings | undefined {
  return EXPIRY in settings ? { [EXPIRY]: "" } : undefined;
}
