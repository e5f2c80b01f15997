/**
 * A derived topic has the server's copies of the records of another topic, its source: so far, the dead
 * letters of a group. Only this file knows which topic is derived from which.
 *
 * The name of a derived topic shows its source, so the relation outlasts the group and the source, and
 * holds for the topics of 0.3.0. Settings add what a name cannot show. Older servers keep and ignore them.
 */
import { hashBytes } from "./consumer/hash.ts";
import { rejected } from "./errors.ts";
import { topicNameCharsMax } from "./limits.ts";
import { keepsUnfinished } from "./retention.ts";
import type { TopicLookup, TopicSettings } from "./topic.ts";

/** The sources, with commas. Clients see it, so that a mirror or an export of the topic has it too. */
export const SOURCES_SETTING = "proglog.sources";

/** Settings with this prefix are the server's notes. No port changes them, or shows the stored ones. */
export const DERIVED_NOTE = "proglog.derived.";
/** A client has created the topic for its own records, under a name that a derived topic can have. */
const FOREIGN = `${DERIVED_NOTE}foreign`;
/** Like `SOURCES_SETTING`, for a foreign topic that has got copies too. */
const SHARED = `${DERIVED_NOTE}shared`;
/** When the server has created the topic, in ms since 1970, and for which subject. */
const CREATED = `${DERIVED_NOTE}created`;
const OWNER = `${DERIVED_NOTE}owner`;
/** The numbers of an `Expiry`, with commas. */
const EXPIRY = `${DERIVED_NOTE}expiry`;
/** The numbers of a `PlannedExpiry`, with a comma. */
const PLANNED = `${DERIVED_NOTE}planned`;
/** Shown and never stored: the time from which the `retention.ms` of an `Expiry` counts. */
const RETENTION_START = `${DERIVED_NOTE}retention.start`;

/** The name of a group has no dot. */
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

/** Undefined unless each source fits the name before it: a client's list must not hide the true ones. */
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
    const message = `${SOURCES_SETTING} of "${name}" must stay "${sources}": the topic has copies of their records`;
    throw rejected(message);
  }
  // Tools write back what an older server has shown to them, and remove what they do not know.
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

/** For a topic that the server creates. Empty `owner`: clients have no names. */
export function notesOfCreation(owner: string, nowMs: number): TopicSettings {
  return { [CREATED]: String(Math.floor(nowMs)), ...(owner !== "" && { [OWNER]: owner }) };
}

/** The subject for which the server created the topic; undefined if a client or an older server created it. */
export function ownerOfDerived(settings: TopicSettings): string | undefined {
  return CREATED in settings ? (settings[OWNER] ?? "") : undefined;
}

/** A topic that gets no further copies is kept for `keptMs` from `atMs` on. */
export interface Expiry {
  readonly atMs: number;
  readonly keptMs: number;
  /**
   * The term of the last leader that has found the group absent. Records are removed only in this term:
   * the group may have returned since, under a leader of 0.3.0, which leaves the note as it is.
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
 * The expiry that begins when the copies end. It is stored in advance, because the source may be deleted
 * by then, or the leader may fail before it has stored the `Expiry`.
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

/** What clients see of an expiry, beside the stored settings. */
export function shownExpiry(settings: TopicSettings): TopicSettings {
  const expiry = expiryOf(settings);
  if (expiry === undefined) return {};
  const start = new Date(expiry.atMs).toJSON();
  return { "retention.ms": String(expiry.keptMs), [RETENTION_START]: start };
}

/** Without the retention of `shownExpiry`, which a copy of the topic would keep after the group's return. */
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
