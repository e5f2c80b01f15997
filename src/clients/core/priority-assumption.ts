/** Passes a request's `assumesPriorities` through the options of `produce()`, without making it a public option. */
import { withFields } from "#base";

const ASSUMPTION = Symbol("assumesPriorities");

export function withAssumption(options: object, assumption: boolean | undefined): object {
  return assumption === undefined ? options : withFields(options, { [ASSUMPTION]: assumption });
}

export function assumptionIn(options: object): boolean | undefined {
  return (options as { readonly [ASSUMPTION]?: boolean })[ASSUMPTION];
}
