/**
 * A *span* is a range of offsets that share a state. It stands in for the rows of any number of jobs.
 *
 * - `cancelled`: the group never runs these records. The cursor and the scanner see them as gaps.
 * - `forgotten`: a record that the group has passed may not have succeeded. A row or a lane overrides this.
 * - `settled`: these dead letters were redriven or discarded.
 * - `wanted`: these settled letters were redriven, and their jobs have not joined the queue yet.
 */
import type { GroupRange } from "#base";
import type { OffsetSet } from "./offset-set.ts";
import type { Source } from "./state.ts";
import type { SpanKind } from "./values.ts";

/** The last two kinds belong to the source of dead letters. */
export function spansOf(source: Source, kind: SpanKind): OffsetSet {
  return kind === "settled" || kind === "wanted" ? source.group[kind] : source[kind];
}

export function kindsOf(source: Source): readonly SpanKind[] {
  return source === source.group.dead ? ["settled", "wanted"] : ["cancelled", "forgotten"];
}

export function spanCountOf(source: Source): number {
  return kindsOf(source).reduce((sum, kind) => sum + spansOf(source, kind).rangeCount, 0);
}

export function addSpan(source: Source, kind: SpanKind, range: GroupRange): void {
  if (spansOf(source, kind).skip(range.from) < range.to) change(source, kind, range, true);
}

export function removeSpan(source: Source, kind: SpanKind, { from, to }: GroupRange): void {
  const spans = spansOf(source, kind);
  if (spans.next(from) < to) change(source, kind, { from, to: Math.min(to, spans.end) }, false);
}

function change(source: Source, kind: SpanKind, range: GroupRange, isAdded: boolean): void {
  const { context, owner } = source.group;
  const spans = spansOf(source, kind);
  const before = spans.rangeCount;
  if (isAdded) spans.add(range);
  else spans.delete(range);
  if (kind === "cancelled") source.keysWithoutCancelled = undefined;
  context.spans.add(owner, spans.rangeCount - before);
  context.changes.span(source, { kind, isAdded, ...range });
}
