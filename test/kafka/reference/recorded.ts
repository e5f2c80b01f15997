/** The answers of Apache Kafka, which `npm run prove -- kafka-reference` records. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Answers } from "./interview.ts";

/** `token-answers` are those of a server with SASL, and `epoch-answers` those of a server that has restarted. */
type Recording = "answers" | "token-answers" | "epoch-answers";

function fileOf(recording: Recording): string {
  return join(import.meta.dirname, `../../fixtures/kafka-reference-${recording}.json`);
}

export function readAnswers(recording: Recording = "answers"): Answers {
  return JSON.parse(readFileSync(fileOf(recording), "utf8")) as Answers;
}

/** Writes a line for each question, so that a change shows which answers are others. */
export function writeAnswers(answers: Answers, recording: Recording = "answers"): void {
  const lines = Object.entries(answers).map(
    ([question, answer]) => `  ${JSON.stringify(question)}: ${JSON.stringify(answer)}`,
  );
  writeFileSync(fileOf(recording), `{\n${lines.join(",\n")}\n}\n`);
}
