/** Finds characters that look like a space or like nothing. They come with text copied from web pages and chats. */

const INVISIBLE = /(?![ \t\r\n])[\p{Z}\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}]/gu;
const SPACE = /\p{Zs}/u;

/** Enough to show the cause. A pasted file can have such a character in every line. */
const LINES_MAX = 10;

const NAMES: ReadonlyMap<string, string> = new Map([
  ["\u00a0", "a no-break space"],
  ["\u202f", "a narrow no-break space"],
  ["\u200b", "a zero-width space"],
  ["\u00ad", "a soft hyphen"],
  ["\ufeff", "a byte-order mark"],
]);

/** Names the first invisible character and the remedy, beginning with "contains". Undefined if there is none. */
export function invisibleProblem(text: string): string | undefined {
  const [character] = text.match(INVISIBLE) ?? [];
  if (character === undefined) return undefined;
  const isSpace = SPACE.test(character);
  const name = NAMES.get(character) ?? (isSpace ? "a special space" : "an invisible character");
  const code = (character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
  const remedy = isSpace ? "replace it with a normal space, or delete it" : "delete it";
  return `contains ${name} (U+${code}): ${remedy}`;
}

/** Replaces each invisible character with its JSON escape sequence, such as `\u00a0`. */
export function escapeInvisible(text: string): string {
  return text.replace(INVISIBLE, (character) =>
    character.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`),
  );
}

export function withoutInvisible(text: string): string {
  return text.replace(INVISIBLE, "");
}

/** The first lines with an invisible character outside a `#` comment, each as "line 3 contains …". */
export function invisibleLines(text: string): string[] {
  const problems: string[] = [];
  for (const [at, line] of text.split("\n").entries()) {
    const problem = invisibleProblem(line.replace(/(?:^|[ \t])#.*/s, ""));
    if (problem !== undefined) problems.push(`line ${at + 1} ${problem}`);
    if (problems.length === LINES_MAX) break;
  }
  return problems;
}
