/** Renders user-supplied text and highlights search matches. Long text is truncated, with buttons to show more. */
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { printable, printableLines } from "#base";
import { plural } from "../kit/index.ts";
import * as limits from "../limits.ts";
import { hexOf, type Range } from "./content.ts";

/** A text and the ranges of the search matches in it. */
export interface Marked {
  readonly text: string;
  readonly marks: readonly Range[];
}

/** Renders a range of a text. Characters that are invisible, or change the text direction, are escaped. */
export function markedPart(
  { text, marks }: Marked,
  [start, end]: Range,
  escape: (text: string) => string = printable,
): ComponentChildren[] {
  // A boundary that would split a surrogate pair moves to the end of the pair.
  const whole = (at: number): number => ((text.codePointAt(at - 1) ?? 0) > 0xffff ? at + 1 : at);
  const part = (from: number, to: number): string => escape(text.slice(whole(from), whole(to)));
  const parts: ComponentChildren[] = [];
  let at = start;
  for (const [from, to] of marks) {
    if (to <= start || from >= end) continue;
    const first = Math.max(from, start);
    parts.push(part(at, first), <mark>{part(first, (at = Math.min(to, end)))}</mark>);
  }
  return [...parts, part(at, end)];
}

interface Shown {
  readonly from: number;
  readonly to: number;
  /** The buttons that show more. */
  readonly before: VNode | false;
  readonly after: VNode | false;
}

/**
 * Tracks the visible window of `total` items. Initially the window holds `step` items and includes the index `focus`.
 */
export function usePart(total: number, step: number, unit: string, focus = 0): Shown {
  const first = focus < step ? 0 : focus - Math.ceil(step / 10);
  const [[from, to], show] = useState<Range>([first, Math.min(total, first + step)]);
  const more = (count: number, word: string, range: Range): VNode | false =>
    count > 0 && (
      <button type="button" class="show-more" onClick={() => show(range)}>
        {plural(count, `${word} ${unit}`)}
      </button>
    );
  const growth = limits.partGrowth * step;
  return {
    from,
    to,
    before: more(from, "earlier", [Math.max(0, from - growth), to]),
    after: more(total - to, "more", [from, Math.min(total, to + growth)]),
  };
}

export function LongText(props: {
  readonly of: Marked;
  readonly range?: Range;
  readonly step?: number;
}): VNode {
  const { of, range: [start, end] = [0, of.text.length], step = limits.textChars } = props;
  const mark = of.marks.find(([from, to]) => to > start && from < end)?.[0] ?? start;
  const { from, to, before, after } = usePart(end - start, step, "character", mark - start);
  return (
    <>
      {before}
      {markedPart(of, [start + from, start + to], printableLines)}
      {after}
    </>
  );
}

/** Each line shows a byte offset, the bytes in hex, and their printable ASCII characters. */
export function HexDump({ bytes }: { readonly bytes: Uint8Array }): VNode {
  const { to, after } = usePart(bytes.length, limits.hexBytes, "byte");
  const [lineBytes] = useState(() => (matchMedia("(width < 760px)").matches ? 8 : 16));
  const lines = Array.from({ length: Math.ceil(to / lineBytes) }, (_, line) => {
    const part = bytes.subarray(line * lineBytes, (line + 1) * lineBytes);
    const shown = Array.from(part, (byte) => (byte >= 0x20 && byte < 0x7f ? byte : 0xb7));
    return (
      <div class="hex-line">
        <span class="faint">{(line * lineBytes).toString(16).padStart(6, "0")}</span>
        <span>{hexOf(part).padEnd(3 * lineBytes - 1)}</span>
        <span class="muted">{String.fromCharCode(...shown)}</span>
      </div>
    );
  });
  return (
    <>
      {lines}
      {after}
    </>
  );
}
