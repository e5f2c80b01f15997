import type { Model } from "casbin";
import { misconfigured, ProglogError } from "#base";
import { problemOfExpression } from "./expression-checks.ts";

/** Policy effect expressions in Casbin's internal form, in which `p.eft` is written as `p_eft`. */
const ALLOW_ONLY = "some(where (p_eft == allow))";
const SUBJECT_PRIORITY = "subjectPriority(p_eft) || deny";
const ORDERS = new Map<string, PolicyModel["order"]>([
  ["priority(p_eft) || deny", "priority"],
  [SUBJECT_PRIORITY, "subject"],
]);

/** A Casbin model that can be evaluated with a subject, an object and an action. */
export interface PolicyModel {
  readonly casbin: Model;
  /** The names of the request's parts, such as `r_sub`, `r_obj`, `r_act`. */
  readonly request: readonly [subject: string, object: string, action: string];
  /** The names of the fields of a `p` line, such as `p_sub`. */
  readonly fields: readonly string[];
  /** The matcher expression, with whitespace removed. */
  readonly matcher: string;
  /** The names of the role definitions, such as `g`. */
  readonly roles: readonly string[];
  /** The functions that expressions can call: Casbin's functions and the role definitions. */
  readonly functions: ReadonlySet<string>;
  /** Whether the model's effect ignores deny lines, so that a line can only add permissions. */
  readonly isAllowOnly: boolean;
  /**
   * How policy lines are ordered if the first matching line decides. `priority` uses their priority field, or else the
   * file order. `subject` uses the role hierarchy. `none` means that the order does not affect the decision.
   */
  readonly order: "none" | "priority" | "subject";
}

/**
 * Reads a Casbin model. Rejects with `CONFIGURATION` if Casbin cannot evaluate it here, or would
 * ignore a part of it without an error.
 */
export async function parseModel(text: string): Promise<PolicyModel> {
  const { FunctionMap, newModelFromString } = await import("casbin");
  let casbin: Model;
  try {
    casbin = newModelFromString(text);
  } catch (cause) {
    throw misconfigured(`the model is invalid: ${ProglogError.from(cause).message}`, cause);
  }
  const [request, policy, effect, matcher] = ["r", "p", "e", "m"].map((name) =>
    casbin.model.get(name)?.get(name),
  );
  if (!request || !policy || !effect || !matcher) {
    throw misconfigured("the model must define a request, a policy, an effect and a matcher");
  }
  const [subject, object, action, ...others] = request.tokens;
  if (!subject || !object || !action || others.length > 0) {
    const count = request.tokens.length;
    throw misconfigured(
      `the model's request has ${count} parts, but must have 3: a subject, an object and an action`,
    );
  }
  const roles = [...(casbin.model.get("g") ?? [])];
  for (const [name, { value }] of roles) {
    const count = roleFieldsOf(value);
    if (count === 2 || count === 3) continue;
    throw misconfigured(`the model's role definition ${name} has ${count} fields, not 2 or 3`);
  }
  if (effect.value === SUBJECT_PRIORITY && !casbin.model.get("g")?.has("g")) {
    throw misconfigured("the model's subjectPriority effect requires a role definition named g");
  }
  if (/^\s*\[constraint_definition\]/m.test(text)) {
    throw misconfigured(
      "the model has a [constraint_definition], which Casbin for Node.js ignores",
    );
  }
  const builtIn = FunctionMap.loadFunctionMap().getFunctions() as ReadonlyMap<string, unknown>;
  const functions = new Set([...builtIn.keys(), ...roles.map(([name]) => name)]);
  const problem = problemOfExpression(matcher.value, functions);
  if (problem !== undefined) throw misconfigured(`the model's matcher ${problem}`);
  return {
    casbin,
    request: [subject, object, action],
    fields: policy.tokens,
    matcher: matcher.value.replaceAll(/\s/g, ""),
    roles: roles.map(([name]) => name),
    functions,
    isAllowOnly: effect.value === ALLOW_ONLY,
    order: ORDERS.get(effect.value) ?? "none",
  };
}

/** The number of fields of a role definition: `_, _` has two. */
export function roleFieldsOf(definition: string): number {
  return definition.split("_").length - 1;
}
