import type { PolicyModel } from "./model.ts";

/**
 * The Casbin model from the book "Distributed Services with Go". A policy line matches if its subject, object and
 * action equal those of the request.
 */
export const DEFAULT_MODEL = `[request_definition]
r = sub, obj, act

[policy_definition]
p = sub, obj, act

[policy_effect]
e = some(where (p.eft == allow))

[matchers]
m = r.sub == p.sub && r.obj == p.obj && r.act == p.act
`;

/**
 * Whether the model is equivalent to `DEFAULT_MODEL`. This also recognizes a copy that was loaded from a model file.
 */
export function isDefaultModel({ request, fields, matcher, isAllowOnly }: PolicyModel): boolean {
  const hasParts = [...request, ...fields].join() === "r_sub,r_obj,r_act,p_sub,p_obj,p_act";
  return hasParts && isAllowOnly && matcher === "r_sub==p_sub&&r_obj==p_obj&&r_act==p_act";
}
