/** Operators that change topics while clients use them. */
import { setTimeout as sleep } from "node:timers/promises";
import { below, ProglogError } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import type { ClusterClient } from "../../../src/clients/node/index.ts";
import type { Lab } from "../lab.ts";
import { waitUnless } from "../wait.ts";
import type { Histories } from "./histories.ts";
import type { History } from "./history.ts";
import { restAfterSearch } from "./pace.ts";
import { RecreatedTopic } from "./recreated-topic.ts";

export interface Operator {
  readonly lab: Lab;
  readonly histories: Histories;
  readonly random: Random;
  readonly signal: AbortSignal;
}

/** Records that are kept when older ones are deleted. */
const KEPT_RECORDS = 50;
const DELETION_PAUSE_MS_MAX = 3_000;
const ERASURE_PAUSE_MS_MAX = 1_000;
/** The leader waits up to five seconds for its search before it answers. */
const ERASURE_TIMEOUT_MS = 7_000;
const GENERATION_MS_MAX = 6_000;
const ABSENCE_MS_MAX = 500;
const AFTER_FAILURE_MS = 100;
const CREATE_ATTEMPTS_MAX = 100;

/** Call this while there are no faults. */
export async function createTopic(
  lab: Lab,
  name: string,
  partitions: number,
  settings: Readonly<Record<string, string>> = {},
): Promise<void> {
  await using operator = lab.operator();
  // Topics are rejected until the leader knows the versions of all servers.
  for (let attempt = 1; ; attempt++) {
    try {
      await operator.ask("CreateTopic", { name, partitions, settings });
      return;
    } catch (caught) {
      if (ProglogError.from(caught).code === "TOPIC_EXISTS") return;
      if (attempt === CREATE_ATTEMPTS_MAX) throw caught;
    }
    await sleep(AFTER_FAILURE_MS);
  }
}

/** Deletes old records of a partition. The request may fail, or be carried out later. */
export async function deleteOldRecords(lab: Lab, history: History, random: Random): Promise<void> {
  const offset = history.next - KEPT_RECORDS - below(random, 10 * KEPT_RECORDS);
  if (offset <= 0) return;
  const { topic, partition } = history;
  history.deletedBefore(offset);
  await using operator = lab.operator(topic);
  await operator.ask("DeleteBefore", { offset, partition }).catch(() => undefined);
}

/**
 * Deletes old records. Segments with records of topics are kept, so without this no
 * server would ever get a marker instead of the start of the log.
 */
export async function recordDeleter({ lab, histories, random, signal }: Operator): Promise<void> {
  const partitions = [histories.default, ...histories.topics];
  while (!signal.aborted) {
    await waitUnless(below(random, DELETION_PAUSE_MS_MAX), signal);
    await deleteOldRecords(lab, partitions[below(random, partitions.length)] as History, random);
  }
}

/** Erases single records of all partitions. The request may fail, or be carried out later. */
export async function recordEraser({ lab, histories, random, signal }: Operator): Promise<void> {
  const partitions = [histories.default, ...histories.topics];
  while (!signal.aborted) {
    await waitUnless(below(random, ERASURE_PAUSE_MS_MAX), signal);
    const history = partitions[below(random, partitions.length)] as History;
    const to = history.next - below(random, KEPT_RECORDS);
    const from = to - 1 - below(random, 3);
    if (from < 0) continue;
    const { topic, partition } = history;
    const erased = history.erasing(from, to);
    await using operator = lab.operator(topic, ERASURE_TIMEOUT_MS);
    const beganMs = performance.now();
    await operator.ask("EraseRecords", { from, to, partition }).then(erased, () => undefined);
    // A short run needs its first erasure soon.
    if (history.erasedCount > 0) await restAfterSearch(beganMs, signal);
  }
}

/**
 * Deletes a topic and creates it again, repeatedly. A request with an unknown outcome may be
 * carried out at any later time, so another topic is used after it. `use` runs the clients of a
 * topic until the signal is aborted.
 */
export async function topicRecreator(
  operator: Operator,
  use: (topic: RecreatedTopic, signal: AbortSignal) => Promise<unknown>,
): Promise<void> {
  const { histories, signal } = operator;
  while (!signal.aborted) {
    const topic = new RecreatedTopic(histories.journal, `recreated-${histories.recreated.length}`);
    histories.recreated.push(topic);
    const over = new AbortController();
    const changes = recreate(operator, topic).finally(() => over.abort());
    await Promise.all([changes, use(topic, AbortSignal.any([signal, over.signal]))]);
    await discard(operator, topic.name);
  }
}

/** Resolves at the end of the run, or when the outcome of a request is unknown. */
async function recreate(operator: Operator, topic: RecreatedTopic): Promise<void> {
  const { random, signal } = operator;
  const { name } = topic;
  for (;;) {
    topic.creating();
    const request = { name, partitions: 1, settings: {} };
    if (!(await change(operator, topic, (each) => each.ask("CreateTopic", request)))) return;
    topic.created();
    await waitUnless(below(random, GENERATION_MS_MAX), signal);
    // The last generation is compared on all servers at the end.
    if (signal.aborted) return;
    topic.deleting();
    if (!(await change(operator, topic, (each) => each.ask("DeleteTopic", { name })))) return;
    topic.deleted();
    await waitUnless(below(random, ABSENCE_MS_MAX), signal);
  }
}

/** Deletes a topic that is not used any more, because its records keep all later segments. */
async function discard({ lab, signal }: Operator, name: string): Promise<void> {
  while (!signal.aborted) {
    await using operator = lab.operator();
    try {
      await operator.ask("DeleteTopic", { name });
      return;
    } catch (caught) {
      if (ProglogError.from(caught).code === "UNKNOWN_LOG") return;
    }
    await sleep(AFTER_FAILURE_MS);
  }
}

/** Repeats a request that certainly changed nothing. Returns whether it was carried out. */
async function change(
  { lab, signal }: Operator,
  topic: RecreatedTopic,
  request: (operator: ClusterClient) => Promise<unknown>,
): Promise<boolean> {
  while (!signal.aborted) {
    await using operator = lab.operator();
    try {
      await request(operator);
      return true;
    } catch (caught) {
      const { code, message, notAppended } = ProglogError.from(caught);
      if (code === "TOPIC_EXISTS" || code === "UNKNOWN_LOG") {
        topic.violate("unknown-topic", `an operator got: ${message}`);
        return false;
      }
      if (!notAppended) return false;
    }
    await sleep(AFTER_FAILURE_MS);
  }
  return false;
}
