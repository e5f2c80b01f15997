/**
 * Returns the name of the queue in which a read waits for memory. Queues are served round robin, and each authenticated
 * client has its own. Anonymous clients cannot be told apart, so their reads are queued by topic. If they shared one
 * queue, a replay of one topic would delay the readers of all others.
 */
export function readQueueOf(
  subject: string | undefined,
  { topicId }: { readonly topicId: number },
): string {
  return subject === undefined || subject === "" ? `topic ${topicId}` : subject;
}
