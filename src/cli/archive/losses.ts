/** Formats the report on the packs that `restore --allow-lost-packs` has skipped. */
import { internalContentOf, SCHEMAS_TOPIC } from "#base";
import type { LossReport, LostRange } from "#storage/archive";

const RESULTS: Readonly<Record<LostRange["kind"], string>> = {
  lost: "are lost; reads fail with DATA_LOSS",
  undecided:
    "include transactions whose outcome may have been lost; reads of their records fail with DATA_LOSS",
  frozen:
    "are frozen; reads fail with UNAVAILABLE until you restore their archive object from cold storage",
};
const MAY_BE_LOST = "may be lost; reads of the damaged ones fail with DATA_LOSS";

export function* lossLines(report: LossReport): Generator<string> {
  const { lostPacks, frozenPacks, ranges, guessed, isUpperBound = false } = report;
  const results = isUpperBound ? { ...RESULTS, lost: MAY_BE_LOST } : RESULTS;
  for (const key of lostPacks) yield `${key} is missing or damaged`;
  for (const key of frozenPacks) yield `${key} is frozen (in a cold storage class)`;
  for (const { topic, partition, from, to, kind } of ranges) {
    yield `topic ${topic}, partition ${partition}: offsets ${from} to ${to - 1} ${results[kind]}`;
  }
  if (ranges.length === 0) yield "no known topic has lost records";
  if (ranges.length > 0 && isUpperBound) {
    yield 'a damaged object can still have intact records: start the server and run "proglog archive give-up" to list the lost ones';
  }
  const states = ranges.filter(({ isInternal, kind }) => isInternal && kind === "lost");
  for (const topic of new Set(states.map((range) => range.topic))) {
    yield (
      `${topic} stores ${internalContentOf(topic).what} and is unusable because some of its records are missing. ` +
      `${guessed === undefined ? "Recover the lost archive object, or delete" : "Delete"} the whole topic: ` +
      `start the server and run "proglog topic delete ${topic} --force"`
    );
    if (topic === SCHEMAS_TOPIC) {
      yield "schema ids will then restart at 1, but existing records still use the old ids: import the schemas with their original ids before any client registers a schema";
    }
  }
  if (guessed === undefined) return;
  yield "the last archive object is lost, so partitions with no later records will skip as many offsets as that object could have held";
  yield "any deletions and any changes to topics, schemas, groups or delayed records in the lost archive object have been rolled back: apply them again";
  yield "this cluster will not use the lost archive object, even if you recover it later";
  for (const name of guessed.renamedTopics) {
    yield `a topic's name and settings were lost: its later records were restored to the topic ${name}`;
  }
}
