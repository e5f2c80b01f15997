/** The answers of Apache Kafka, which `npm run prove -- kafka-reference` records. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Answers } from "./interview.ts";

const FILE = join(import.meta.dirname, "../../fixtures/kafka-reference-answers.json");

export function readAnswers(): Answers {
  return JSON.parse(readFileSync(FILE, "utf8")) as Answers;
}

/** Writes a line for each question, so that a change shows which answers are others. */
export function writeAnswers(answers: Answers): void {
  const lines = Object.entries(answers).map(
    ([question, answer]) => `  ${JSON.stringify(question)}: ${JSON.stringify(answer)}`,
  );
  writeFileSync(FILE, `{\n${lines.join(",\n")}\n}\n`);
}
