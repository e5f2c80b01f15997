/** The options and output that `npm run sim` and `npm run sweep` share. */
import { bugNamed } from "./bugs/index.ts";
import { DEFAULT_MINUTES } from "./outcome.ts";
import { SUBJECTS, SUBJECTS_WITH_LOG, type RunOptions, type Subject } from "./run.ts";

export function refuse(text: string): never {
  process.stderr.write(`${text}\n`);
  process.exit(2);
}

export function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Reads a comma-separated list. The default is all subjects. */
export function readSubjects(text: string | undefined): readonly Subject[] {
  const subjectNamed = (name: string): Subject =>
    SUBJECTS.find((subject) => subject === name) ??
    refuse(`unknown subject "${name}"; use ${SUBJECTS.join(", ")}`);
  return text?.split(",").map(subjectNamed) ?? SUBJECTS;
}

export function readMinutes(text: string | undefined): number {
  const minutes = Number(text ?? DEFAULT_MINUTES);
  if (minutes > 0) return minutes;
  return refuse(`"${text}" is not a valid number of minutes; it must be greater than 0`);
}

/** Reads `on`, `off` or, by default, `on,off`. */
export function readSorting(text = "on,off"): readonly boolean[] {
  const words = text.split(",");
  if (words.every((word) => word === "on" || word === "off")) {
    return words.map((word) => word === "on");
  }
  return refuse(`"${text}" is not a valid value of --sorting; use on, off or on,off`);
}

/** The runs of one seed: one for each way of sorting, or only one if the subject has no real log. */
export function withSorting(options: RunOptions, sorting: readonly boolean[]): RunOptions[] {
  if (!SUBJECTS_WITH_LOG.includes(options.subject)) return [options];
  return sorting.map((sorts) => ({ ...options, sorts }));
}

/** The option that selects the sorting of a run, after a space. */
export function sortingOption({ sorts }: RunOptions): string {
  return sorts === undefined ? "" : ` --sorting ${sorts ? "on" : "off"}`;
}

export function readBugName(name: string | undefined): string | undefined {
  if (name === undefined || bugNamed(name) !== undefined) return name;
  return refuse(`there is no planted bug "${name}"; npm run sim -- --list-bugs prints the names`);
}

export function replayCommand(options: RunOptions, bug?: string): string {
  const { seed, replicas, subject, minutes } = options;
  const planted = bug === undefined ? "" : ` --bug ${bug}`;
  return `npm run sim -- --seeds ${seed} --replicas ${replicas} --subject ${subject} --minutes ${minutes}${sortingOption(options)}${planted}`;
}
