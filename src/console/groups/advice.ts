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
  return advice.replace(/proglog group ([a-z-]+)/g, (command, verb: string, at: number) => {
    const control = CONTROLS.get(verb) ?? command;
    const beginsSentence = at === 0 || advice.endsWith(". ", at);
    return beginsSentence ? control.replace(/^the/, "The") : control;
  });
}
