import { shown } from "../untrusted-text.ts";
import { isOnlyUsedIn, problemOfExpression, problemOfPattern } from "./expression-checks.ts";
import { roleFieldsOf } from "./model.ts";
import type { PolicyModel } from "./model.ts";

export type Action = "produce" | "consume" | "read" | "monitor" | "administer" | "backup";

export const ACTIONS: readonly Action[] = [
  "produce",
  "consume",
  "read",
  "monitor",
  "administer",
  "backup",
];
const EFFECTS = ["allow", "deny"] as const;

/** Returns why a field of a policy line cannot be used, or undefined if it can. */
export type FieldCheck = (field: string) => string | undefined;

/** Maps each line type (`p`, `g`) to the checks for its fields, one per field. */
export function fieldChecksOf(model: PolicyModel): ReadonlyMap<string, readonly FieldCheck[]> {
  const checks = new Map<string, readonly FieldCheck[]>();
  for (const [name, { tokens }] of model.casbin.model.get("p") ?? []) {
    const checkOf = name === "p" ? checkOfField : checkOfUnusedField;
    checks.set(
      name,
      tokens.map((token) => checkOf(model, token)),
    );
  }
  for (const [name, { value }] of model.casbin.model.get("g") ?? []) {
    checks.set(name, Array<FieldCheck>(roleFieldsOf(value)).fill(acceptAll));
  }
  return checks;
}

/**
 * The positions of the fields in which `*` is a literal name. Only Casbin's functions, such as `keyMatch`, treat it as
 * a wildcard.
 */
export function nameFieldsOf({ roles, request, fields, matcher }: PolicyModel): number[] {
  const [subject, object] = request;
  const isName = (field: string): boolean => {
    const contexts = [subject, object].flatMap((part) => [
      ...equations(part, field),
      ...roles.map((role) => `${role}(${part},${field}`),
    ]);
    return isOnlyUsedIn(matcher, field, contexts);
  };
  return [...fields.keys()].filter((at) => isName(fields[at] ?? ""));
}

function checkOfField(model: PolicyModel, field: string): FieldCheck {
  const { matcher, functions, request, order } = model;
  if (field === "p_eft") return oneOf("effect", EFFECTS);
  if (field === "p_priority" && order !== "none") return checkPriority;
  if (isOnlyUsedIn(matcher, field, equations(request[2], field))) return oneOf("action", ACTIONS);
  if (matcher.includes(`eval(${field})`)) {
    // The checks of expressions do not understand escapes in string literals.
    return (rule) =>
      rule.includes("\\")
        ? "has a backslash in a rule for eval"
        : problemOfExpression(rule, functions);
  }
  return (pattern) => problemOfPattern(matcher, pattern);
}

/** The server evaluates only `p` lines, so a deny rule of another type (such as `p2`) would be silently ignored. */
function checkOfUnusedField(_model: PolicyModel, field: string): FieldCheck {
  if (!field.endsWith("_eft")) return acceptAll;
  return (effect) =>
    effect === "deny"
      ? "is a deny rule that would be ignored, because only rules of type p are evaluated"
      : undefined;
}

const acceptAll: FieldCheck = () => undefined;

/** Casbin reads priorities with `parseInt`. A non-numeric priority leaves the order undefined. */
const checkPriority: FieldCheck = (field) =>
  /^-?\d{1,15}$/.test(field)
    ? undefined
    : `has the priority ${shown(field)}, which is not an integer`;

function oneOf(what: string, known: readonly string[]): FieldCheck {
  const list = known.join(", ");
  return (field) =>
    known.includes(field)
      ? undefined
      : `has the unknown ${what} ${shown(field)}; expected one of ${list}`;
}

function equations(part: string, field: string): string[] {
  return [`${part}==${field}`, `${field}==${part}`];
}
