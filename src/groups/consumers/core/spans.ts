/**
 * A *span* is a range of offsets that share a state. It stands in for the rows of any number of jobs.
 *
 * - `cancelled`: the group never runs these records. The cursor and the scanner see them as gaps.
 * - `diverted`: these records are run from their rows, in the turns of their tenants. They are gaps in the same way.
 * - `forgotten`: a record that the group has passed may not have succeeded. A row or a lane overrides this.
 * - `settled`: these dead letters were redriven or discarded.
 * - `wanted`: these settled letters were redriven, and their jobs have not joined the queue yet.
 */
import type { GroupRange } from "#base";
import type { OffsetSet } from "./offset-set.ts";
import type { Source } from "./state.ts";
import type { SpanKind } from "./values.ts";

/** `settled` and `wanted` belong to the source of dead letters. */
export function spansOf(source: Source, kind: SpanKind): OffsetSet {
  return kind === "settled" || kind === "wanted" ? source.group[kind] : source[kind];
}

export function kindsOf(source: Source): readonly SpanKind[] {
  return source === source.group.dead
    ? ["settled", "wanted"]
    : ["cancelled", "forgotten", "diverted"];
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

/** Adds a span that the rows imply. It is stored only when they are freed. */
export function divertInMemory(source: Source, range: GroupRange): void {
  apply(source, "diverted", range, true);
}

function change(source: Source, kind: SpanKind, range: GroupRange, isAdded: boolean): void {
  apply(source, kind, range, isAdded);
  if (kind === "cancelled" || kind === "diverted") source.visibleKeys = undefined;
  source.group.context.changes.span(source, { kind, isAdded, ...range });
}

function apply(source: Source, kind: SpanKind, range: GroupRange, isAdded: boolean): void {
  const { context, owner } = source.group;
  const spans = spansOf(source, kind);
  const before = spans.rangeCount;
  if (isAdded) spans.add(range);
  else spans.delete(range);
  context.spans.add(owner, spans.rangeCount - before);
  if (kind !== "cancelled" && kind !== "diverted") return;
  if (isAdded) {
    source.hidden.add(range);
  } else {
    source.hidden.delete(range);
    hideSpans(source, range);
  }
}

/** Adds the cancelled and diverted offsets in a range to `Source.hidden`. */
export function hideSpans({ hidden, cancelled, diverted }: Source, { from, to }: GroupRange): void {
  for (const spans of [cancelled, diverted]) {
    for (const range of spans.within(from, to)) hidden.add(range);
  }
}
