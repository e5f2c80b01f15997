import { checkDrain, checkHistory } from "../../sim/checkers/index.ts";
import type { Violation } from "../../sim/checkers/index.ts";
import type { Drained } from "./drain.ts";
import type { Histories } from "./load/histories.ts";
import type { History } from "./load/history.ts";

/** Checks the results of a run: each partition alone, and the appends to several topics. */
export function judgeAll(
  { all, atomic, recreated }: Histories,
  drained: ReadonlyMap<History, Drained>,
): Violation[] {
  const named = (name: string, violations: readonly Violation[]): Violation[] =>
    violations.map(({ rule, message }) => ({ rule, message: `${name}: ${message}` }));
  return [
    ...all.flatMap((history) => named(history.name, judge(history, drained.get(history)))),
    ...recreated.flatMap(({ name, violations }) => named(name, violations)),
    ...checkAtomic(atomic),
  ];
}

/**
 * Checks that the clients' results and the final state of all servers are consistent with one
 * partition.
 */
export function judge(history: History, drained: Drained | undefined): Violation[] {
  const violations = [...history.violations, ...checkHistory(history.operations())];
  violations.push(...checkTerms(history.terms), ...checkProducers(history));
  if (drained === undefined) return violations;
  const { holdings, next, lowest } = drained;
  const acknowledged = [...history.acknowledged].filter(([offset]) => !history.mayBeErased(offset));
  violations.push(...checkDrain(holdings, next, new Map(acknowledged)));
  if (lowest > history.deletedTo) {
    const message = `the log begins at ${lowest}, but records were deleted only below ${history.deletedTo}`;
    violations.push({ rule: "D3", message });
  }
  return violations;
}

/** term-order: the terms of acknowledged records never decrease with the offset. */
function checkTerms(terms: ReadonlyMap<number, number>): Violation[] {
  let highest = 0;
  let highestAt = 0;
  for (const [offset, term] of [...terms].sort(([a], [b]) => a - b)) {
    if (term < highest) {
      const message = `offset ${offset} is of term ${term}, offset ${highestAt} of ${highest}`;
      return [{ rule: "term-order", message }];
    }
    highest = term;
    highestAt = offset;
  }
  return [];
}

/**
 * P2: a producer's records have the order in which they were sent, and each acknowledged record has
 * all earlier ones before it. Deleted records that no reader saw are not checked.
 */
function checkProducers(history: History): Violation[] {
  const violations: Violation[] = [];
  const known = history.known();
  const last = new Map<string, { readonly n: number; readonly offset: number }>();
  const missing = new Map<string, number>();
  for (const [offset, name] of [...known].sort(([a], [b]) => a - b)) {
    const slash = name.lastIndexOf("/");
    const producer = name.slice(0, slash);
    if (!producer.startsWith("idempotent")) continue;
    const n = Number(name.slice(slash + 1));
    const before = last.get(producer);
    if (before !== undefined && n <= before.n) {
      const message = `${name} at ${offset} is after number ${before.n} at ${before.offset}`;
      violations.push({ rule: "P2", message });
    }
    const gap = n - (before?.n ?? -1) - 1;
    if (gap > 0) missing.set(producer, (missing.get(producer) ?? 0) + gap);
    last.set(producer, { n, offset });
  }
  const unseen = history.next - known.size;
  const total = [...missing.values()].reduce((sum, gap) => sum + gap, 0);
  if (total > unseen) {
    const message = `${total} records are missing before later ones of the same producer, and ${unseen} were never read`;
    violations.push({ rule: "P2", message });
  }
  return violations;
}

/**
 * T2: appends to several topics are in all of them or in none, and in the same order. Deleted
 * records that no reader saw are not checked.
 */
export function checkAtomic(histories: readonly History[]): Violation[] {
  const violations: Violation[] = [];
  const parts = histories.map((history) => {
    const known = [...history.known()].sort(([a], [b]) => a - b);
    const names = known.map(([, name]) => name).filter((name) => name.startsWith("atomic"));
    return { history, names: new Set(names), unseen: history.next - known.length };
  });
  for (const one of parts) {
    for (const other of parts) {
      if (one === other) continue;
      const between = `of ${one.history.name} in ${other.history.name}`;
      const missing = [...one.names].filter((name) => !other.names.has(name));
      if (missing.length > other.unseen) {
        const message = `${missing.length} appends ${between} are missing, such as "${missing[0] ?? ""}", and ${other.unseen} records were never read`;
        violations.push({ rule: "T2", message });
      }
      const common = [...other.names].filter((name) => one.names.has(name));
      const ordered = [...one.names].filter((name) => other.names.has(name));
      const at = common.findIndex((name, n) => name !== ordered[n]);
      if (at < 0) continue;
      const message = `the appends ${between} have another order from "${common[at] ?? ""}" on`;
      violations.push({ rule: "T2", message });
    }
  }
  return violations;
}
