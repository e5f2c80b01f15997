/** All kinds of appends and reads, beside an operator who deletes and erases. `judge.ts` has the rules. */
import { drain } from "../drain.ts";
import { judgeAll } from "../judge.ts";
import { TOPICS } from "../load/histories.ts";
import { createTopic, recordDeleter, recordEraser, topicRecreator } from "../load/operators.ts";
import type { Operator } from "../load/operators.ts";
import { consumer, freshReader, recreatedTopicReader } from "../load/readers.ts";
import { atomicWriter, conditionalWriter, idempotentWriter, plainWriter } from "../load/writers.ts";
import type { Part, Scene } from "./feature.ts";

export async function appends(scene: Scene): Promise<Part> {
  const { lab, histories, journal } = scene;
  for (const [name, partitions] of Object.entries(TOPICS)) await createTopic(lab, name, partitions);
  return {
    // `checkVacuity` has the minimums for appends and reads.
    needs: {},
    run: () => Promise.all(clients(scene)),
    async judge() {
      const drained = await drain(lab, histories);
      journal.violations.push(...judgeAll(histories, drained));
    },
  };
}

function clients(scene: Scene): Promise<unknown>[] {
  const { lab, histories } = scene;
  const { default: main, topics, atomic } = histories;
  const operator = (): Operator => ({ lab, histories, ...scene.load(undefined) });
  const twice = (run: (n: number) => Promise<void>): Promise<void>[] => [0, 1].map(run);
  return [
    ...twice((n) => idempotentWriter(scene.load(main), `idempotent-${n}`)),
    ...twice((n) => plainWriter(scene.load(main), `plain-${n}`, scene)),
    ...twice((n) => conditionalWriter(scene.load(main), `conditional-${n}`)),
    ...lab.core.map(({ at }) => freshReader(scene.load(main), lab.only(at))),
    freshReader(scene.load(main), lab.client()),
    ...[main, ...topics].map((history) => consumer(scene.load(history), "behind", true)),
    ...topics.map((topic) => plainWriter(scene.load(topic), "plain", scene)),
    ...topics.map((topic) => conditionalWriter(scene.load(topic), "conditional")),
    idempotentWriter(scene.load(main), "idempotent-of-all", [main, ...topics]),
    freshReader(scene.load(main), lab.client(), topics),
    ...twice((n) => atomicWriter(scene.load(main), `atomic-${n}`, atomic)),
    recordDeleter(operator()),
    recordEraser(operator()),
    topicRecreator(operator(), (topic, until) =>
      Promise.all([
        plainWriter(scene.load(topic, until), "plain", scene),
        recreatedTopicReader(scene.load(topic, until)),
      ]),
    ),
  ];
}
