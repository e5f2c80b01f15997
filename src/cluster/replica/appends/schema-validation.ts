/** Decides which appends need schema validation, and how an invalid record affects its append. */
import { isGapBatch, ProglogError, rejected, validatedParts } from "#base";
import type { AppendTarget, RecordValidator, Sharer, TopicLookup } from "#base";
import type { Content, Proposal } from "./proposals.ts";

function validates(topics: TopicLookup, to: AppendTarget | undefined): boolean {
  return to !== undefined && validatedParts(topics.named(to.topic)?.settings) !== undefined;
}

export function needsValidation(
  topics: TopicLookup,
  content: Content,
  {
    to,
    isChecked,
  }: { readonly to?: AppendTarget | undefined; readonly isChecked?: boolean | undefined },
): boolean {
  if (isChecked === true) return false;
  if (content.kind !== "batches") return validates(topics, to);
  for (const each of content.batches) if (validates(topics, each.to)) return true;
  return false;
}

/** Returns an error if `schema.validation` was enabled on the topic while the proposal was queued. */
export function missedValidation(
  topics: TopicLookup,
  proposal: Proposal,
): ProglogError | undefined {
  if (!needsValidation(topics, proposal.content, proposal)) return undefined;
  const message =
    "schema.validation was set for the topic while the append was in progress: retry the append";
  return new ProglogError("UNAVAILABLE", message, { notAppended: true });
}

/**
 * Validates an append's records against the topic's schema, and rejects if any record is invalid. Content of kind
 * `records` is an exception, because it bundles independent appends. Its invalid records are removed from `content`,
 * and the call rejects only if no valid record remains.
 */
export async function validate(
  validator: RecordValidator | undefined,
  content: Content,
  topic: string,
  sender: Sharer,
): Promise<void> {
  if (validator === undefined) {
    throw rejected(
      "schema.validation is set for the topic, and only a running server can validate records: append through a server",
    );
  }
  if (content.kind === "batch") {
    await validator.checkBatch(topic, content.batch, sender);
  } else if (content.kind === "batches") {
    for (const { to, batch } of content.batches) {
      if (!isGapBatch(batch)) await validator.checkBatch(to.topic, batch, sender);
    }
  } else if (content.kind === "record") {
    const rejection = (await validator.checkRecords(topic, [content.record], sender)).get(0);
    if (rejection !== undefined) throw rejection;
  } else if (content.kind === "records") {
    const rejections = await validator.checkRecords(topic, content.records, sender);
    content.refusals = rejections;
    content.records = content.records.filter((_, position) => !rejections.has(position));
    if (content.records.length === 0) throw rejections.get(0) as ProglogError;
  }
}
