/**
 * The maximum number of sample topic names generated from one pattern in the policy. Casbin can evaluate only concrete
 * names, so the server tries these samples to find out whether the pattern lets a client access any topic.
 */
const SAMPLES_MAX = 8;
const LETTERS = ["x", "5", "X", "m", "0", "z", "9", "a", "Q", "_", "-", "."];

/**
 * Generates names that a regular expression or glob pattern probably matches, by cycling through its alternatives and
 * substituting different characters for its wildcards.
 */
export function samplesOf(pattern: string): string[] {
  return [...new Set(Array.from({ length: SAMPLES_MAX }, (_, n) => sampleOf(pattern, n)))];
}

function sampleOf(pattern: string, n: number): string {
  const pick = (choices: readonly string[]): string => choices[n % choices.length] ?? "";
  const inClass = (text: string): string => {
    try {
      const expression = new RegExp(text.replace("[!", "[^"));
      return pick(LETTERS.filter((letter) => expression.test(letter))) || text.charAt(1);
    } catch {
      return text;
    }
  };
  const chosen = pattern
    .replaceAll(/\(\?<?[=!][^()]*\)|\{\d[\d,]*\}/g, "")
    .replaceAll(/\[[^\]]+\][*+?]?/g, (text) => inClass(text.replace(/[*+?]$/, "")))
    .replaceAll(/[({](?:\?:)?([^(){}]*)[)}]/g, (_, inside: string) => pick(inside.split(/[|,]/)));
  return pick(chosen.split("|"))
    .replaceAll(/\.[*+]|[*?]/g, pick(LETTERS))
    .replaceAll(/[^\w.-]/g, "");
}
