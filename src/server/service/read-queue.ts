/**
 * The queue in which a read waits for its memory. Queues are served round robin. Without authentication all clients are
 * the same subject, so each topic gets a queue. Otherwise the replay of one topic would delay the readers of all others.
 */
export function readQueueOf(
  subject: string | undefined,
  { topicId }: { readonly topicId: number },
): string {
  return subject === undefined || subject === "" ? `topic ${topicId}` : subject;
}
