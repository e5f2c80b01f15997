import { setImmediate as nextTurn } from "node:timers/promises";
import { isTopicName } from "#base";
import { isClientName, isReservedName } from "../identity.ts";
import * as limits from "../limits.ts";
import { shown } from "../untrusted-text.ts";
import { ACTIONS } from "./fields.ts";
import type { PolicyLine } from "./lines.ts";
import type { PolicyModel } from "./model.ts";
import { splitMatcher, type Term, termOf } from "./terms.ts";

/** A line that no request can match, so that it allows and denies nothing. */
export interface UnmatchedLine {
  /** The 1-based line number. */
  readonly line: number;
  readonly reason: string;
  /** Whether the line was meant to deny. */
  readonly denies: boolean;
}

interface Condition extends Pick<Term, "part" | "field"> {
  /** Whether any request can satisfy the condition for a policy line that has `value` in this field. */
  readonly canHold: (value: string) => boolean;
}

type Match = (requested: string, value: string) => unknown;

/**
 * Finds policy lines that no request can match. Examples are a line with an unknown action, and a line that uses `*`
 * although the matcher compares names literally. `objects` lists the names that requests can use besides topic names.
 * `tokenPrefix` begins the principals of tokens, if the server accepts any.
 *
 * A matcher condition that this function cannot analyze is assumed to be true, so a line that can match is not
 * reported. The exception is a principal that ends in `*`, which is almost certainly meant as a wildcard. Yields to the event loop periodically.
 */
export async function findUnmatchedLines(
  model: PolicyModel,
  lines: readonly PolicyLine[],
  objects: readonly string[],
  tokenPrefix?: string,
): Promise<UnmatchedLine[]> {
  const isSubject = (name: string): boolean =>
    isClientName(name) || (tokenPrefix !== undefined && isTokenPrincipal(name, tokenPrefix));
  const alternatives = await conditionsOf(model, lines, objects, isSubject);
  const found: UnmatchedLine[] = [];
  for (const [at, { section, fields, number }] of lines.entries()) {
    if ((at + 1) % limits.policyLinesPerTurn === 0) await nextTurn();
    if (section !== "p") continue;
    const failed = alternatives.map((conditions) =>
      conditions.find(({ field, canHold }) => !canHold(fields[field] ?? "")),
    );
    const [first] = failed;
    if (first === undefined || failed.includes(undefined)) continue;
    const reason = reasonOf(first.part, fields[first.field] ?? "", objects, tokenPrefix);
    const denies = !model.isAllowOnly && fields[model.fields.indexOf("p_eft")] === "deny";
    found.push({ line: number, reason, denies });
  }
  return found;
}

/**
 * Returns one list of conditions for each `||` alternative of the matcher. A policy line can match only if it satisfies
 * every condition in at least one list.
 */
async function conditionsOf(
  model: PolicyModel,
  lines: readonly PolicyLine[],
  objects: readonly string[],
  isSubject: (name: string) => boolean,
): Promise<Condition[][]> {
  const { FunctionMap } = await import("casbin");
  const functions = FunctionMap.loadFunctionMap().getFunctions() as ReadonlyMap<string, Match>;
  const requested = [undefined, objects, ACTIONS] as const;
  const conditionOf = (text: string): Condition | undefined => {
    const term = termOf(text, model);
    if (term === undefined) return undefined;
    const { part, field, by } = term;
    const isRole = model.roles.includes(by);
    const assignments = isRole ? lines.filter(({ section }) => section === by) : [];
    const names = requested[part];
    if (names === undefined) {
      const roles = new Set(assignments.map(({ fields }) => fields[1]));
      const canHold = (value: string): boolean => roles.has(value) || isSubject(value);
      return by === "==" || isRole ? { part, field, canHold } : undefined;
    }
    if (part === 1 && !isRole) {
      // This condition is on the request's object, usually a topic. Analyze only exact comparisons (`==`), because a
      // pattern might match the name of some topic.
      if (by !== "==") return undefined;
      return { part, field, canHold: (value) => isTopicName(value) || objects.includes(value) };
    }
    if (isRole) {
      const isTopic = (value: string): boolean => part === 1 && isTopicName(value);
      const topics = assignments.map(({ fields }) => fields[0] ?? "").filter(isTopic);
      const reachable = reachableFrom(assignments, [...names, ...topics]);
      return { part, field, canHold: (value) => isTopic(value) || reachable.has(value) };
    }
    const match = by === "==" ? equals : functions.get(by);
    if (match === undefined || !/^==$|Match\d?$/.test(by)) return undefined;
    return {
      part,
      field,
      canHold: remembering((value) => names.some((name) => match(name, value))),
    };
  };
  const sides = splitMatcher(model);
  // Skip alternatives that use no policy field, such as a superuser check, because they do not depend on the lines.
  const sidesUsingLines = sides.filter((side) =>
    model.fields.some((field) => side.some((text) => text.includes(field))),
  );
  return (sidesUsingLines.length === 0 ? [[]] : sidesUsingLines).map((side) =>
    side.map(conditionOf).filter((condition) => condition !== undefined),
  );
}

/** `name` is a field of a line, so it is printable ASCII without double quotes. */
function isTokenPrincipal(name: string, prefix: string): boolean {
  const fits = name.length > prefix.length && name.length <= limits.principalCharsMax;
  return fits && name.startsWith(prefix) && !/[,']|^ |[ *]$/.test(name) && !isReservedName(name);
}

const equals: Match = (requested, value) => requested === value;

/** Caches results: thousands of lines have few different values, and matching a pattern is slow. */
function remembering(test: (value: string) => boolean): (value: string) => boolean {
  const known = new Map<string, boolean>();
  return (value) => {
    const before = known.get(value);
    if (before !== undefined) return before;
    let result = true;
    try {
      result = test(value);
    } catch {
      // Casbin cannot evaluate this pattern. That error is reported elsewhere.
    }
    known.set(value, result);
    return result;
  };
}

/** The names themselves, and all roles that they have directly or through others. */
function reachableFrom(assignments: readonly PolicyLine[], names: readonly string[]): Set<string> {
  const roles = new Map<string, string[]>();
  for (const { fields } of assignments) {
    const [name = "", role = ""] = fields;
    roles.set(name, [...(roles.get(name) ?? []), role]);
  }
  const found = new Set(names);
  for (const name of found) for (const role of roles.get(name) ?? []) found.add(role);
  return found;
}

function reasonOf(
  part: number,
  value: string,
  objects: readonly string[],
  tokenPrefix = "",
): string {
  const [log = ""] = objects;
  const isStar = value === "*";
  if (part === 1) {
    const remedy = isStar
      ? `, and "*" is not a wildcard in this matcher: specify a topic, such as ${log}`
      : "";
    return `${shown(value)} is not a valid topic name${remedy}`;
  }
  if (part === 2) {
    return `there is no action ${shown(value)}; expected one of ${ACTIONS.join(", ")}`;
  }
  const problem = `${shown(value)} is not a valid client name`;
  if (value.endsWith("*")) return `${problem}: specify a name, or use keyMatch in the matcher`;
  if (value.startsWith(tokenPrefix)) return problem;
  return `${problem}: the principal of a token begins with ${shown(tokenPrefix)}`;
}
