import { limits, rejected, type WorkSettings } from "#base";
import { checkNames, checkWhole, mustBe } from "../worker/options.ts";
import type { WorkOptions } from "./types.ts";

const LIMITS = { concurrency: true, ratePerSecond: true } as const;

/** Validates the option `perTenant`, and converts it to the settings of a `Work` call. */
export function tenantSettingsOf({
  perTenant,
  order,
}: Pick<WorkOptions<unknown>, "perTenant" | "order">): WorkSettings {
  if (perTenant === undefined) return {};
  checkNames("perTenant", perTenant, LIMITS);
  if (order === "partition") {
    throw rejected('perTenant cannot be combined with order: "partition": remove one of them');
  }
  const { concurrency, ratePerSecond: rate } = perTenant;
  checkWhole("perTenant.concurrency", concurrency, 1, limits.groupConcurrencyMax);
  const { ratePerSecondMin: min, ratePerSecondMax: max } = limits;
  if (rate !== undefined && !(typeof rate === "number" && rate >= min && rate <= max)) {
    throw mustBe("perTenant.ratePerSecond", `a number from ${min} to ${max}`, rate);
  }
  return { tenantConcurrency: concurrency, tenantRatePerSecond: rate };
}
