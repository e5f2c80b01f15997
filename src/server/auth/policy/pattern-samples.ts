/** The samples of one pattern. Lines that deny must cover all of them to deny the whole pattern. */
const SAMPLES_MAX = 8;
const LETTERS = ["x", "5", "X", "m", "0", "z", "9", "a", "Q", "_", "-", "."];

/**
 * Some names that a regular expression or a glob pattern probably matches. They take its alternatives
 * one after another, and different characters for its wildcards.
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
