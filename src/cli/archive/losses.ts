/** What `restore --allow-lost-packs` prints about the packs that it has skipped. */
import { internalContentOf, SCHEMAS_TOPIC } from "#base";
import type { LossReport, LostRange } from "#storage/archive";

const RESULTS: Readonly<Record<LostRange["kind"], string>> = {
  lost: "are lost; reads fail with DATA_LOSS",
  undecided:
    "have records of transactions whose end may be lost; reads of these fail with DATA_LOSS",
  frozen: "are frozen; reads fail with UNAVAILABLE until you restore their pack in the store",
};

export function* lossLines(report: LossReport): Generator<string> {
  const { lostPacks, frozenPacks, ranges, guessed } = report;
  for (const key of lostPacks) yield `${key} is missing or damaged`;
  for (const key of frozenPacks) yield `${key} is frozen by the store`;
  for (const { topic, partition, from, to, kind } of ranges) {
    yield `topic ${topic}, partition ${partition}: offsets ${from} to ${to - 1} ${RESULTS[kind]}`;
  }
  if (ranges.length === 0) yield "no known topic has lost records";
  const states = ranges.filter(({ isInternal, kind }) => isInternal && kind === "lost");
  for (const topic of new Set(states.map((range) => range.topic))) {
    yield (
      `${topic} has ${internalContentOf(topic).what}, and the server cannot use an incomplete set. ` +
      `${guessed === undefined ? "Put the pack back, or give" : "Give"} them all up: ` +
      `start the server, and run "proglog topic delete ${topic} --force"`
    );
    if (topic === SCHEMAS_TOPIC) {
      yield "ids then begin at 1 again, but existing records still use the old ids: import the schemas with their ids before a client registers one";
    }
  }
  if (guessed === undefined) return;
  yield "the last pack is lost, so a partition without later records skips as many offsets as that pack could have held";
  yield "its changes to topics, schemas, groups and delays are undone, and so are its deletions: repeat them";
  yield "this cluster continues without that pack, even if you put it back";
  for (const name of guessed.renamedTopics) {
    yield `the name and the settings of a topic are lost: its later records are in the topic ${name}`;
  }
}
