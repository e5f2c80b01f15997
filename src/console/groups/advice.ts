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
  const text = advice.replace(/\brun (?=proglog group )/g, "use ");
  return text.replace(/proglog group ([a-z-]+)/g, (command, verb: string, at: number) => {
    const control = CONTROLS.get(verb) ?? command;
    const beginsSentence = at === 0 || text.endsWith(". ", at);
    return beginsSentence ? control.replace(/^the/, "The") : control;
  });
}
