/**
 * Escapes user-supplied text for display in terminals, log lines and metric labels. The escape sequences are those of
 * JSON, so escaped JSON text still parses to the same value.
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

/** Escapes unprintable characters for display on a single terminal line. A newline is shown as `\n`. */
export function printable(text: string): string {
  return text.replace(IN_LINE, escaped);
}

/** Escapes unprintable characters in multi-line text, but leaves line endings and tabs unchanged. */
export function printableLines(text: string): string {
  return text.replace(IN_LINES, escaped);
}

/** Text for a log line. Invisible characters are escaped too, so that two names do not look the same. */
export function printableField(text: string): string {
  return text.replace(IN_FIELD, escaped);
}

/**
 * Escapes a metric label value. A backslash that could be mistaken for the start of an escape sequence is escaped too.
 * Otherwise two values could produce the same label, and Prometheus would drop one series as a duplicate. Newlines are
 * left unchanged here, because they are escaped when the metrics are exported.
 */
export function printableLabel(text: string): string {
  return text.replace(IN_LABEL, escaped);
}

/** Truncates the text to at most `charsMax` UTF-16 code units, without splitting a surrogate pair. */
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
