import type { Counts, Exploration, Finding } from "./explore.ts";
import { formatSchedule, OUTCOMES } from "./schedule.ts";

const LISTED_NAMES_MAX = 6;

export function describeFinding({ schedule, violation }: Finding, bug?: string): string {
  const planted = bug === undefined ? "" : ` --bug ${bug}`;
  return `${violation}\n  repeat: npm run explore -- --repeat ${formatSchedule(schedule)}${planted}`;
}

/** One paragraph for each kind of violation, the most frequent first. */
export function describeKinds(findings: readonly Finding[], bug?: string): string[] {
  const kinds = new Map<string, Finding[]>();
  for (const finding of findings) {
    const kind = finding.violation.replaceAll(/<.*?>|topic \S+|\w*\d\w*/g, "_");
    const group = kinds.get(kind) ?? [];
    group.push(finding);
    kinds.set(kind, group);
  }
  const groups = [...kinds.values()].sort((a, b) => b.length - a.length);
  return groups.map((group) => {
    const fields = (["state", "first", "second", "outcome"] as const).map(
      (field) => `${field} ${listOf(group.map(({ schedule }) => schedule[field]))}`,
    );
    return `${group.length} × ${describeFinding(group[0] as Finding, bug)}\n  ${fields.join("; ")}`;
  });
}

export function summarize({ byPair, byCell, byOutcome, totals, findings }: Exploration): string[] {
  const outcomes = OUTCOMES.map((outcome) => `${byOutcome.get(outcome) ?? 0} ${outcome}`);
  return [
    `schedules: ${totals.get("all")} (${outcomes.join(", ")})`,
    `second operation: made calls during the hold in ${totals.get("overlapped")}, had a breakpoint in ${totals.get("both held")}`,
    `pairs: ${coverageOf(byPair)}`,
    `pairs by state: ${coverageOf(byCell)}`,
    `violations: ${findings.length}`,
  ];
}

function coverageOf(counts: Counts): string {
  const ran = [...counts.values()].filter((count) => count > 0);
  return `${ran.length} of ${counts.size} ran, with ${Math.min(...ran)} to ${Math.max(...ran)} schedules each`;
}

function listOf(names: readonly string[]): string {
  const distinct = [...new Set(names)];
  return distinct.length > LISTED_NAMES_MAX ? `(${distinct.length} different)` : distinct.join(",");
}
