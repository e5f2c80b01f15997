/**
 * Implements `TestServer.clear`. It stops delivering records to consumers before it deletes any, so that no handler
 * appends to a topic that was already cleared.
 */
import { DEFAULT_TOPIC } from "#base";
import type { Failures } from "./failures.ts";
import type { ServerLink } from "./link.ts";
import { logsOf, namesOf } from "./partitions.ts";
import type { Replicas, Running } from "./replicas.ts";
import type { Waits } from "./idle-and-advance.ts";

export async function clear(
  replicas: Replicas,
  link: ServerLink,
  waits: Waits,
  failures: Failures,
): Promise<void> {
  const { fetches, crashes } = replicas.kafka;
  const workers = [...link.workers];
  const aborted = workers.map((worker) => worker.suspend());
  const resumeFetches = fetches.suspend();
  let unseen: Error | undefined;
  try {
    await waits.handlersEnded(() => aborted.every((haveReturned) => haveReturned()));
    const leader = await replicas.whenLeading();
    unseen = failures.takeUnseen();
    const { consumers, replica, topics } = leader;
    await abortTransactions(leader);
    await consumers.clear();
    await Promise.all(
      [DEFAULT_TOPIC, ...namesOf(topics)].map(async (name) => {
        await replica.retention.truncateTopic(name);
        for (const log of logsOf(topics, name)) fetches.noteCleared(log);
      }),
    );
    // Clear the consumer state again: since the first call, a delayed record may have become due, been appended to its
    // topic, and been leased to a worker.
    await consumers.clear();
    await replicas.caughtUp();
  } finally {
    link.forgetErrors();
    crashes.forget();
    waits.forgetHandlers();
    resumeFetches();
    for (const worker of workers) worker.resume();
  }
  await waits.tablesSynced();
  if (unseen !== undefined) throw unseen;
}

/**
 * Aborts the transactions that a test has left open. Reads stop at an open transaction, so later tests could not read
 * their own records.
 */
async function abortTransactions({ replica: { transactions } }: Running): Promise<void> {
  const open = [...transactions.list("open")];
  await Promise.all(open.map(({ transactionalId }) => transactions.abort({ transactionalId }, {})));
}
