import { setImmediate as nextTurn } from "node:timers/promises";
import * as limits from "../limits.ts";
import { invisibleProblem, misconfigured } from "#base";
import { shown } from "../untrusted-text.ts";
import { fieldChecksOf, nameFieldsOf } from "./fields.ts";
import type { PolicyModel } from "./model.ts";

/** A line of a policy: `p, root, *, produce` has the section `p` and three fields. */
export interface PolicyLine {
  /** The 1-based line number, for error messages. */
  readonly number: number;
  readonly text: string;
  readonly section: string;
  readonly fields: string[];
}

/**
 * Reads the lines of a policy and checks each against the model. Casbin accepts incomplete lines
 * and skips lines that it does not understand, and a line that denies must not be lost that way.
 * Rejects with `CONFIGURATION` for the first line that cannot be used.
 */
export async function parseLines(text: string, model: PolicyModel): Promise<PolicyLine[]> {
  if (text.includes("\ufffd")) throw misconfigured("the policy is not UTF-8");
  const definitions = fieldChecksOf(model);
  const lines: PolicyLine[] = [];
  for (const [index, raw] of text.split(/\r?\n/).entries()) {
    const line = raw.trim();
    // A spreadsheet saves an empty row as commas.
    if (/^[\s,]*$/.test(line) || line.startsWith("#")) continue;
    const position = { number: index + 1, text: line };
    const reject = (why: string): never => {
      const invisible = invisibleProblem(line);
      throw misconfigured(
        `${shownPosition(position)} ${why}${invisible ? `. It ${invisible}` : ""}`,
      );
    };
    if (position.number % limits.policyLinesPerTurn === 0) await nextTurn();
    if (lines.length >= limits.policyLinesMax) {
      reject(`exceeds the limit of ${limits.policyLinesMax} lines`);
    }
    const [section = "", ...fields] = splitFields(line);
    const checks = definitions.get(section);
    if (checks === undefined) {
      const isOtherwiseSeparated = /^\w+\s*[;\t]/.test(line) && !line.includes(",");
      return reject(
        isOtherwiseSeparated
          ? "has no commas: save the file as comma-separated values"
          : `must begin with one of: ${[...definitions.keys()].join(", ")}`,
      );
    }
    // Spreadsheets pad every row with empty cells to the length of the longest row.
    while (fields.length > checks.length && fields.at(-1) === "") fields.pop();
    if (fields.length !== checks.length) {
      reject(
        `has ${fields.length} fields after the rule type, but the model requires ${checks.length}`,
      );
    }
    if (!fields.every((field) => /^[ -~]+$/.test(field) && !field.includes('"'))) {
      reject("has a field that is empty or invalid: use printable ASCII without double quotes");
    }
    for (const [at, field] of fields.entries()) {
      const problem = checks[at]?.(field);
      if (problem !== undefined) reject(problem);
    }
    lines.push({ ...position, section, fields });
  }
  checkStars(lines, model);
  return lines;
}

function shownPosition({ number, text }: Pick<PolicyLine, "number" | "text">): string {
  return `line ${number} of the policy, ${shown(text)},`;
}

/**
 * Rejects a deny line that would have no effect. If the matcher compares a field with `==`, `*` is an
 * ordinary name there, so `p, *, orders, consume, deny` matches no client. A role can have the name `*`,
 * so a policy with such a role is accepted.
 */
function checkStars(lines: readonly PolicyLine[], model: PolicyModel): void {
  if (model.isAllowOnly) return;
  const columns = nameFieldsOf(model);
  const isRole = lines.some(({ section, fields }) => section !== "p" && fields.includes("*"));
  if (isRole) return;
  for (const line of lines) {
    const { section, fields } = line;
    const denies = section === "p" && fields[model.fields.indexOf("p_eft")] === "deny";
    if (!denies || !columns.some((column) => fields[column] === "*")) continue;
    const remedy = "specify a name, or use keyMatch in the matcher";
    throw misconfigured(
      `${shownPosition(line)} does not deny anything: the model treats "*" as a literal name; ${remedy}`,
    );
  }
}

/** A CSV cell, either unquoted or in double quotes with `""` for a quote, followed by a comma or the end. */
const CELL = /\s*(?:"((?:[^"]|"")*)"|([^,"]*))\s*(?:,|$)/y;

/** Splits a line with quoted cells, as spreadsheets write them. Returns undefined if the quoting is not valid CSV. */
function splitQuoted(line: string): string[] | undefined {
  const cells: string[] = [];
  CELL.lastIndex = 0;
  while (CELL.lastIndex < line.length) {
    const [, quoted, plain = ""] = CELL.exec(line) ?? [];
    if (CELL.lastIndex === 0) return undefined;
    cells.push(quoted?.replaceAll('""', '"') ?? plain.trim());
  }
  return line.endsWith(",") ? [...cells, ""] : cells;
}

/**
 * Splits a policy line at its commas. Like Casbin, it does not split inside parentheses, so that a rule such as
 * `keyMatch(r.sub, 'app-*')` stays in one field. Unlike Casbin, it accepts unbalanced parentheses, as in a role named
 * `ops :)`, and treats them as ordinary characters.
 */
function splitFields(line: string): string[] {
  const cells = line.includes('"') ? splitQuoted(line) : undefined;
  if (cells !== undefined) return cells;
  const parts = line.split(",").map((part) => part.trim());
  if (!/[()]/.test(line)) return parts;
  const fields: string[] = [];
  let field = "";
  let depth = 0;
  for (const part of parts) {
    for (const char of part) depth += char === "(" ? 1 : char === ")" ? -1 : 0;
    field += field === "" ? part : `,${part}`;
    if (depth !== 0) continue;
    fields.push(field);
    field = "";
  }
  return depth === 0 ? fields : parts;
}
