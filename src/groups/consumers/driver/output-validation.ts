/**
 * Validates handler outputs against topic schemas before they are added to an entry. All groups share that entry, so if
 * validation were left to the append, one invalid output would fail the changes of every group.
 */
import { ProglogError, rejected, validatedParts } from "#base";
import type { RecordInput, RecordValidator, ScheduleRequest, Sharer, WorkResult } from "#base";
import type { Topics } from "#server/service";

export type InvalidOutputs = ReadonlyMap<WorkResult, ProglogError>;

type OutputsByTopic = Map<string, { results: WorkResult[]; records: RecordInput[] }>;

/**
 * Validates handler outputs against their topics' schemas, and resolves with the results that have an invalid output.
 * Returns undefined if none of the destination topics has schema validation.
 */
export function checkOutputs(
  topics: Topics,
  results: readonly WorkResult[],
  sender: Sharer,
): Promise<InvalidOutputs> | undefined {
  let byTopic: OutputsByTopic | undefined;
  for (const result of results) {
    if (result.outputs === undefined) continue;
    for (const { topic, record } of result.outputs) {
      if (validatedParts(topics.named(topic)?.settings) === undefined) continue;
      byTopic ??= new Map();
      const outputs = byTopic.get(topic) ?? { results: [], records: [] };
      outputs.results.push(result);
      outputs.records.push(record);
      byTopic.set(topic, outputs);
    }
  }
  return byTopic && invalidAmong(topics, byTopic, sender);
}

/** Validates the records to be scheduled against the topic's schema. Rejects with the first validation error. */
export async function checkScheduled(
  topics: Topics,
  { topic, changes }: ScheduleRequest,
  sender: Sharer,
): Promise<void> {
  if (validatedParts(topics.named(topic)?.settings) === undefined) return;
  const records = changes.flatMap(({ record }) => record ?? []);
  if (records.length === 0) return;
  const [error] = (await validatorOf(topics).checkRecords(topic, records, sender)).values();
  if (error !== undefined) throw error;
}

function validatorOf({ validator }: Topics): RecordValidator {
  if (validator !== undefined) return validator;
  throw rejected("this server cannot check records against schemas");
}

async function invalidAmong(
  topics: Topics,
  byTopic: OutputsByTopic,
  sender: Sharer,
): Promise<InvalidOutputs> {
  const validator = validatorOf(topics);
  const invalid = new Map<WorkResult, ProglogError>();
  for (const [topic, { results, records }] of byTopic) {
    for (const [position, { code, message }] of await validator.checkRecords(
      topic,
      records,
      sender,
    )) {
      const text = `an output cannot be appended: ${message}`;
      const error = new ProglogError(code, text, { notAppended: true });
      invalid.set(results[position] as WorkResult, error);
    }
  }
  return invalid;
}
