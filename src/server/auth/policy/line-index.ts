import { setImmediate as nextTurn } from "node:timers/promises";
import * as limits from "../limits.ts";
import type { Action } from "./fields.ts";
import type { PolicyModel } from "./model.ts";
import { alternativesOf } from "./terms.ts";
import type { Term } from "./terms.ts";

export type Request = readonly [subject: string, object: string, action: Action];
/** The fields of a `p` line. */
export type Line = string[];

const OBJECT = 1;

/**
 * An index of the policy lines for one alternative of the matcher. `positions` maps the values of the fields that
 * `terms` compare (see `keyOf`) to the positions of the lines with those values.
 */
interface TermTable {
  readonly terms: readonly Term[];
  readonly positions: Map<string, number[]>;
}

/**
 * Finds the few lines that can match a request, because Casbin takes microseconds for each line that it evaluates.
 * Casbin still decides whether a line really matches, and with what effect.
 */
export class LineIndex {
  readonly #lines: readonly Line[];
  readonly #tables: readonly TermTable[] | undefined;
  /**
   * Subjects that are hard-coded in the matcher, as in `r.sub == "root"`. Any line can match their requests, so they
   * bypass the index.
   */
  readonly #named: ReadonlySet<string>;
  /** The directly assigned roles, keyed by role definition and name. */
  readonly #roles = new Map<string, string[]>();

  private constructor(lines: readonly Line[], model: PolicyModel, ignoresObject: boolean) {
    const alternatives = alternativesOf(model) ?? [];
    const isUsed = ({ part }: Term): boolean => !ignoresObject || part !== OBJECT;
    this.#lines = lines;
    this.#tables =
      alternatives.length === 0
        ? undefined
        : alternatives.flatMap((each) =>
            "terms" in each ? [tableOf(each.terms.filter(isUsed))] : [],
          );
    this.#named = new Set(
      alternatives.flatMap((each) => ("subject" in each ? [each.subject] : [])),
    );
  }

  /**
   * Builds the index. `lines` must be in Casbin's evaluation order. If `ignoresObject` is set, lookups use only the
   * request's subject and action, and so return the candidate lines for every topic.
   */
  static async build(
    lines: readonly Line[],
    model: PolicyModel,
    ignoresObject = false,
  ): Promise<LineIndex> {
    const index = new LineIndex(lines, model, ignoresObject);
    for (const table of index.#tables ?? []) {
      await inTurns(lines, (line, position) =>
        addTo(table.positions, keyOf(line, table.terms), position),
      );
    }
    for (const [definition, { policy }] of model.casbin.model.get("g") ?? []) {
      await inTurns(policy, ([name = "", role = ""]) =>
        addTo(index.#roles, `${definition} ${name}`, role),
      );
    }
    return index;
  }

  /**
   * Returns a superset of the lines that match the request, in evaluation order. It is empty only if the policy has no
   * lines.
   */
  candidates(request: Request): readonly Line[] {
    if (this.#tables === undefined || this.#named.has(request[0])) return this.#lines;
    const positions = new Set<number>();
    for (const { terms, positions: known } of this.#tables) {
      for (const key of this.#keysOf(request, terms)) {
        for (const position of known.get(key) ?? []) positions.add(position);
      }
    }
    // Return one non-matching line, because Casbin treats an empty policy differently from a policy without a match.
    if (positions.size === 0) return this.#lines.slice(0, 1);
    return [...positions].sort((a, b) => a - b).map((position) => this.#lines[position] as Line);
  }

  #keysOf(request: Request, terms: readonly Term[]): string[] {
    let keys = [""];
    for (const { part, by } of terms) {
      const value = request[part] as string;
      const values =
        by === "==" ? [value] : by === "keyMatch" ? prefixesOf(value) : this.#rolesOf(by, value);
      keys = keys.flatMap((key) => values.map((each) => `${key}${each}\n`));
    }
    return keys;
  }

  /** The name itself, and all roles that it has directly or through others. */
  #rolesOf(definition: string, name: string): string[] {
    const found = new Set([name]);
    for (const each of found) {
      for (const role of this.#roles.get(`${definition} ${each}`) ?? []) found.add(role);
    }
    return [...found];
  }
}

/** Calls `work` for each line, and yields to the event loop after every `limits.policyLinesPerTurn` lines. */
async function inTurns(
  lines: readonly Line[],
  work: (line: Line, position: number) => void,
): Promise<void> {
  for (const [position, line] of lines.entries()) {
    work(line, position);
    if ((position + 1) % limits.policyLinesPerTurn === 0) await nextTurn();
  }
}

function addTo<T>(lists: Map<string, T[]>, key: string, value: T): void {
  const known = lists.get(key);
  if (known === undefined) lists.set(key, [value]);
  else known.push(value);
}

/**
 * Creates an empty index whose key consists of all `==` conditions and at most one role or `keyMatch` condition. The
 * latter kinds need one lookup per role or prefix, so indexing several would multiply the lookups per request.
 */
function tableOf(terms: readonly Term[]): TermTable {
  const equations = terms.filter(({ by }) => by === "==");
  const others = terms.filter(({ by }) => by !== "==");
  return { terms: [...equations, ...others.slice(0, 1)], positions: new Map() };
}

/**
 * Builds a policy line's index key from the fields that `terms` compare. For a `keyMatch` field, the key contains only
 * the text before the first `*`, because `keyMatch` ignores the rest.
 */
function keyOf(line: Line, terms: readonly Term[]): string {
  const parts = terms.map(({ field, by }) => {
    const value = line[field] ?? "";
    return by === "keyMatch" ? (value.split("*", 1)[0] ?? "") : value;
  });
  return parts.map((part) => `${part}\n`).join("");
}

function prefixesOf(value: string): string[] {
  return Array.from({ length: value.length + 1 }, (_, end) => value.slice(0, end));
}
