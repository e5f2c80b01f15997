/** The parts of `docs/reference` that are generated from the code. */
import { join } from "node:path";

import { format, resolveConfig } from "prettier";

import { OPENAPI } from "../../src/protocols/http/openapi/document.ts";
import { DEFINITIONS } from "../../src/server/telemetry/index.ts";
import { root } from "../../test/support/root.ts";
import { errorList, kafkaErrorList } from "./errors.ts";
import { consumerLimitTable, limitTable } from "./limits.ts";
import { code, list } from "./markdown.ts";
import { connectionTable, exitCodeTable, settingLists } from "./settings.ts";

/** For each page, the sections between its marks `<!-- name: begin -->` and `<!-- name: end -->`. */
export const PAGES: Readonly<Record<string, Record<string, () => string>>> = {
  "docs/reference/configuration.md": {
    settings: settingLists,
    connection: connectionTable,
    "exit-codes": exitCodeTable,
  },
  "docs/reference/errors.md": { errors: errorList, "kafka-errors": kafkaErrorList },
  "docs/reference/limits.md": { limits: limitTable, "consumer-limits": consumerLimitTable },
  "docs/reference/metrics.md": { metrics: metricList },
  "docs/reference/routes.md": { routes: routeList },
};

/** Metrics with the same description share an item. */
function metricList(): string {
  const namesByText = new Map<string, string[]>();
  for (const { name, kind, help, labels = [] } of DEFINITIONS) {
    const braces = labels.length === 0 ? "" : `{${labels.join()}}`;
    // The page explains that the suffix `_total` tells counters from gauges.
    const implied = name.endsWith("_total") ? "counter" : "gauge";
    const text = `${kind === implied ? "" : ` (${kind})`}: ${help}`;
    namesByText.set(text, [...(namesByText.get(text) ?? []), code(`proglog_${name}${braces}`)]);
  }
  return list([...namesByText].map(([text, names]) => names.join(" ") + text));
}

function routeList(): string {
  const { paths } = OPENAPI as { paths: Record<string, Record<string, { summary: string }>> };
  const sorted = Object.entries(paths).sort(([a], [b]) => (a < b ? -1 : 1));
  return list(
    sorted.flatMap(([path, methods]) =>
      Object.entries(methods).map(
        ([method, { summary }]) =>
          `${code(`${method.toUpperCase()} ${path}`)}: ${summary.replace(/\.?$/, ".")}`,
      ),
    ),
  );
}

/** The text of a page with its sections generated again, formatted. */
export async function regenerated(path: string, page: string): Promise<string> {
  let text = page;
  for (const [name, generate] of Object.entries(PAGES[path] ?? {})) {
    const begin = `<!-- ${name}: begin -->`;
    const end = `<!-- ${name}: end -->`;
    const from = text.indexOf(begin);
    const to = text.indexOf(end);
    if (from < 0 || to < from) throw new Error(`${path} has no marks ${begin} and ${end}`);
    text = `${text.slice(0, from)}${begin}\n\n${generate()}\n\n${text.slice(to)}`;
  }
  return format(text, { ...(await resolveConfig(join(root, path))), parser: "markdown" });
}
