/**
 * Shows text that users chose in terminals, log lines and labels of metrics. Characters are escaped as in JSON, so
 * escaping a JSON text does not change its value.
 */

/**
 * Characters that control a terminal instead of being displayed: control characters, line separators, and those that
 * change the direction of text (Unicode, UAX 9). Also the byte-order mark, which is invisible, and lone surrogates,
 * which would all become U+FFFD in UTF-8.
 */
const UNPRINTABLE = String.raw`[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}\ufeff]`;

const IN_LINE = new RegExp(UNPRINTABLE, "gu");
const IN_LINES = new RegExp(String.raw`(?!\r?\n|\r$|\t)${UNPRINTABLE}`, "gu");
const IN_FIELD = new RegExp(String.raw`${UNPRINTABLE}|\p{Cf}`, "gu");
const IN_LABEL = new RegExp(String.raw`(?!\n)${UNPRINTABLE}|\\(?=u[\da-f]{4})`, "gu");

/** Text for one line of a terminal. A newline is `\n`. */
export function printable(text: string): string {
  return text.replace(IN_LINE, escaped);
}

/** Keeps line ends and tabs, for text of several lines. */
export function printableLines(text: string): string {
  return text.replace(IN_LINES, escaped);
}

/** Text for a log line. Invisible characters are escaped too, so that two names do not look the same. */
export function printableField(text: string): string {
  return text.replace(IN_FIELD, escaped);
}

/**
 * Escapes a metric label value. Distinct inputs must stay distinct, because Prometheus drops duplicate series, so a
 * backslash that looks like the start of an escape is escaped too. The exposition format escapes newlines.
 */
export function printableLabel(text: string): string {
  return text.replace(IN_LABEL, escaped);
}

/** The first `charsMax` UTF-16 units, or one less if the cut would divide a character. */
export function textPrefix(text: string, charsMax: number): string {
  const isDivided = (text.codePointAt(charsMax - 1) ?? 0) > 0xffff;
  return text.slice(0, isDivided ? charsMax - 1 : charsMax);
}

function escaped(character: string): string {
  if (character === "\n") return "\\n";
  return character.replace(
    /[^]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
