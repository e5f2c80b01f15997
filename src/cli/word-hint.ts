/**
 * A hint for a flag or command that does not exist. `names` is a space-separated list of the words that trigger it.
 * `commands` is a comma-separated list of the proglog commands for which it is shown (default: all). The first matching
 * hint is used.
 */
export type WordHint = readonly [names: string, hint: string, commands?: string];

/** The first of `hints` for a word that follows `command`. */
export function wordHint(
  hints: readonly WordHint[],
  word: string,
  command: string,
): string | undefined {
  const applies = (commands: string): boolean =>
    commands.split(",").some((each) => `${command} `.startsWith(`${each} `));
  const [, hint] =
    hints.find(
      ([names, , commands = command]) => names.split(" ").includes(word) && applies(commands),
    ) ?? [];
  return hint;
}
