import type { Mistake } from "./bug.ts";

const DECIDER = "src/cluster/replica/appends/decider.ts";
const APPEND_STEP = "this.#entries.add(ENTRY_TYPE.transaction, step.payload);";

/** Appends the parts of a commit from the one at `from` on as an entry of records. */
function splitCommit(from: number): string {
  return `const bytes = Buffer.from(step.payload);
    const starts = [];
    for (let at = bytes.readUInt32LE(0); at < bytes.length; at += 16 + bytes.readUInt32LE(at + 12)) starts.push(at);
    const cut = ends === "commit" ? starts.at(${from}) : undefined;
    this.#entries.add(ENTRY_TYPE.transaction, bytes.subarray(0, cut));
    if (cut !== undefined) this.#entries.add(ENTRY_TYPE.topicRecords, bytes.subarray(cut));`;
}

/** Mistakes in Kafka's transactions. */
export const TRANSACTION_BUGS: readonly Mistake[] = [
  {
    name: "markers-in-two-entries",
    file: DECIDER,
    find: APPEND_STEP,
    replace: splitCommit(1),
    why: "a transaction is committed in one partition before the others",
  },
  {
    name: "offsets-after-the-end",
    file: DECIDER,
    find: APPEND_STEP,
    replace: splitCommit(-1),
    why: "the offsets of a group are committed after the records",
  },
  {
    name: "stable-offset-of-the-tail",
    file: "src/storage/log/log.ts",
    find: "    this.tiering = tiering;",
    replace: `this.tiering = tiering;
    const recordsOf = this.records.partition.bind(this.records);
    this.records.partition = (partition) => {
      const records = recordsOf(partition);
      const get = () => Math.min(topics.partition(partition)?.stableOffset ?? Infinity, records.highWatermark);
      return Object.defineProperty(records, "stableOffset", { get });
    };`,
    why: "an end that is not committed releases readers",
  },
  {
    name: "abort-row-survives-a-cut",
    file: "src/storage/log/segment/parts-index.ts",
    find: "this.#aborted.cut(position);",
    replace: "",
    why: "a truncated abort hides records that the next leader commits",
  },
  {
    name: "abort-in-next-segment-missed",
    file: "src/storage/log/read/transaction-filter.ts",
    find: "if ((await next.oldestOpenIndex()) > index) break;",
    replace: "break;",
    why: "readers get records whose abort is in a later segment",
  },
  {
    name: "cache-serves-aborted",
    file: "src/storage/log/topics/committed-topics.ts",
    find: "this.#cache?.abort(range);",
    replace: "void range;",
    why: "readers get aborted records from memory",
  },
  {
    name: "emptied-loses-bit-4",
    file: "src/base/records/batch.ts",
    find: " & (transactional | control);",
    replace: " & control;",
    why: "a replica that gets removed batches of an open transaction does not hold its readers back",
  },
  {
    name: "timeout-keeps-epoch",
    file: "src/cluster/replica/transactions/rules.ts",
    find: "const next = successorOf(row.producer);",
    replace: "const next = previous === row.producer ? previous : successorOf(row.producer);",
    why: "after a timeout, a producer commits the rest of its transaction",
  },
  {
    name: "timeouts-lost-at-election",
    file: "src/cluster/replica/transactions/timeouts.ts",
    find: "isInherited ? log.topics.transactions.open : opening",
    replace: "opening",
    why: "a new leader does not abort the transactions of vanished producers",
  },
  {
    name: "old-connection-ends-transaction",
    file: "src/cluster/replica/transactions/connection-order.ts",
    find: "if (connection < newest[path]) return false;",
    replace: "",
    why: "a delayed EndTxn ends the next transaction (KAFKA-17754)",
  },
  {
    name: "connections-survive-an-election",
    file: "src/protocols/kafka/kafka-server.ts",
    find: "options.coordinator.onElected(() => this.#closeOlderConnections());",
    replace: "",
    why: "the same at a server that leads again",
  },
  {
    name: "batch-behind-the-end",
    file: DECIDER,
    find: "step.payload);\n    return this.#handOver();",
    replace: "step.payload);\n    return true;",
    why: "a batch is accepted for a transaction that has ended in the same round",
  },
  {
    name: "duplicate-of-an-aborted-batch",
    file: "src/cluster/replica/producers/producers.ts",
    find: "batches.filter(({ index }) => index >= (open?.firstIndex ?? Infinity));",
    replace: "batches;",
    why: "a batch is acknowledged as the repetition of an aborted one, and lost",
  },
  {
    name: "repeated-end-unconfirmed",
    file: "src/cluster/replica/appends/responder.ts",
    find: "if (round.confirmsRejections) this.#rejections.add(proposal);\n    else this.#respondOrWait(proposal, round);",
    replace: "this.#respondOrWait(proposal, round);",
    why: "a deposed leader takes a new commit for the repetition of the last one",
  },
  {
    name: "stable-before-applied",
    file: "src/groups/kafka/driver/transaction-coordinator.ts",
    find: "if (!this.#transactions.hasIds) return pending;",
    replace: "if ([...this.#transactions.allPendingOffsets()].length === 0) return pending;",
    why: "after a commit, the former offset of the group counts as stable",
  },
  {
    name: "retention-passes-open",
    file: "src/storage/log/retention/topic-retention.ts",
    find: "if (isOld && Math.min(partition.stableOffset, endOffset) === partition.nextOffset) {",
    replace: "if (isOld) {",
    why: "retention deletes records that readers could not get yet",
  },
  {
    name: "fetch-delivers-emptied",
    file: "src/protocols/kafka/fetch/partition-read.ts",
    find: "if (this.#mustSkip(read)) read = await this.#skipErased(read, this.#next);",
    replace: "",
    why: "a Fetch delivers erased records as empty ones, which a consumer cannot parse",
  },
  {
    name: "skip-drops-neighbours",
    file: "src/storage/log/topics/erasures.ts",
    find: "await dropRecords(batch, ranges, offset)",
    replace: "await dropRecords(batch, [offsetsOf(batch)], offset)",
    why: "a Fetch skips the other records of a batch together with an erased one",
  },
];
