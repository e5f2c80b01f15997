/** Advice from the server mentions CLI commands. This module replaces them with the console's buttons and pages. */

const CONTROLS: ReadonlyMap<string, string> = new Map([
  ["list", "the Groups page"],
  ["describe", "the group’s page"],
  ["resume", "the Resume button"],
  ["retry", "the Retry button"],
  ["skip", "the Skip button"],
  ["reset", "the “Reset offsets” button"],
  ["redrive", "the Redrive button on the group’s page"],
  ["delete", "the delete button on the group’s page"],
]);

export function withControls(advice: string): string {
  const commands = /(?:\b([Rr]un|with) )?proglog group ([a-z-]+)/g;
  return advice.replace(commands, (all, before: string | undefined, verb: string, at: number) => {
    const control = CONTROLS.get(verb);
    if (control === undefined) return all;
    const isPage = !control.includes("button");
    const lead = before === "with" ? (isPage ? "on" : "with") : isPage ? "open" : "use";
    const text = before === undefined ? control : `${lead} ${control}`;
    const beginsSentence = at === 0 || advice.endsWith(". ", at);
    return beginsSentence ? text.charAt(0).toUpperCase() + text.slice(1) : text;
  });
}
