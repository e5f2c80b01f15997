import { seededRandom } from "../../../src/base/index.ts";
import type { Lab } from "../lab.ts";
import { keyReader, keyWriter, tableReader } from "./compacted-clients.ts";
import type { Histories } from "./histories.ts";
import type { History } from "./history.ts";
import { recordDeleter, recordEraser, topicRecreator } from "./operators.ts";
import type { Operator } from "./operators.ts";
import { consumer, freshReader, recreatedTopicReader } from "./readers.ts";
import type { RecreatedTopic } from "./recreated-topic.ts";
import { atomicWriter, conditionalWriter, idempotentWriter, plainWriter } from "./writers.ts";
import type { Load } from "./writers.ts";

/** Runs all clients of a run until the signal is aborted. Rejects if one of them fails unexpectedly. */
export async function runClients(
  lab: Lab,
  histories: Histories,
  seed: number,
  signal: AbortSignal,
): Promise<void> {
  let count = 0;
  const next = <To>(history: To, until = signal): Load<To> => ({
    history,
    signal: until,
    random: seededRandom(seed * 1_000 + count++),
    client: (timeoutMs) => lab.client(timeoutMs),
  });
  const operator = (): Operator => ({ lab, histories, ...next(undefined) });
  const { default: main, topics, atomic, compacted } = histories;
  const twice = (run: (n: number) => Promise<void>): Promise<void>[] => [0, 1].map(run);

  const ofDefault = [
    ...twice((n) => idempotentWriter(next(main), `idempotent-${n}`)),
    ...twice((n) => plainWriter(next(main), `plain-${n}`)),
    ...twice((n) => conditionalWriter(next(main), `conditional-${n}`)),
    ...lab.core.map(({ at }) => freshReader(next(main), lab.only(at))),
    freshReader(next(main), lab.client()),
  ];
  const consumersOf = (history: History): Promise<void>[] => [
    consumer(next(history), "tail", false),
    consumer(next(history), "behind", true),
  ];
  const ofTopics = topics.flatMap((topic) => [
    plainWriter(next(topic), "plain"),
    conditionalWriter(next(topic), "conditional"),
    ...consumersOf(topic),
  ]);
  const ofSeveral = [
    idempotentWriter(next(main), "idempotent-of-all", [main, ...topics]),
    freshReader(next(main), lab.client(), topics),
    ...twice((n) => atomicWriter(next(main), `atomic-${n}`, atomic)),
    recordDeleter(operator()),
    recordEraser(operator()),
    topicRecreator(operator(), (topic: RecreatedTopic, until) =>
      Promise.all([
        plainWriter(next(topic, until), "plain"),
        recreatedTopicReader(next(topic, until)),
      ]),
    ),
  ];
  const keyWriters = Promise.all(compacted.map((model) => keyWriter(next(model))));
  const ofCompacted = [
    keyWriters,
    tableReader(next(compacted), keyWriters),
    ...compacted.flatMap((model) => [keyReader(next(model), false), keyReader(next(model), true)]),
  ];
  await Promise.all([
    ...ofDefault,
    ...consumersOf(main),
    ...ofTopics,
    ...ofSeveral,
    ...ofCompacted,
  ]);
}
