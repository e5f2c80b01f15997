import type { VNode } from "preact";
import { printable } from "../../base/index.ts";
import { formatAge, formatCount, formatPeriod, Notice } from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { log } from "../state/server.ts";
import { useSession } from "../state/session.ts";

/** Names the oldest transaction that holds back the readers of a topic, unless it has just begun. */
export function OpenTransaction({ topic }: { readonly topic: string }): VNode | null {
  const mayMonitor = useSession().permissions.data?.monitor === true;
  const { data, error } = usePoll(mayMonitor ? topic : undefined, (signal) =>
    log.openTransactions({ topic, limit: 1, signal }),
  );
  // Without a leader there is no answer, and the shell says that already.
  const oldest = error === undefined ? data?.transactions[0] : undefined;
  const place = oldest?.partitions[0];
  if (oldest === undefined || place === undefined) return null;
  if (oldest.ageMs < limits.transactionShownAfterMs) return null;
  const others = oldest.partitionCount > 1 ? ", and in other partitions" : "";
  return (
    <Notice tone="warning" title="An open transaction holds readers back">
      The producer <code>{printable(oldest.transactionalId)}</code> began it{" "}
      {formatAge(oldest.ageMs)} ago. Readers stop at offset {formatCount(place.firstOffset)} of
      partition {place.partition}
      {others}. Its timeout is {formatPeriod(oldest.timeoutMs)};{" "}
      <code>proglog transaction abort</code> ends it earlier.
    </Notice>
  );
}
