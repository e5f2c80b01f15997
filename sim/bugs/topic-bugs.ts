import type { Mistake } from "./bug.ts";

/** Mistakes about topics, in `src/cluster/replica` and `src/storage/log`. */
export const TOPIC_BUGS: readonly Mistake[] = [
  {
    name: "uncommitted-topic-is-served",
    file: "src/cluster/replica/replica.ts",
    find: "    return this.#options.log.committedTopics.table;",
    replace: "    return this.#options.log.topics;",
    why: "readers see topics and deletions that are not committed",
  },
  {
    name: "parts-survive-a-cut",
    file: "src/storage/log/segment/parts-index.ts",
    find: "    while (this.#rows > 0 && (this.#position[this.#rows - 1] as number) >= position) {",
    replace:
      "    while (this.#rows > 0 && (this.#position[this.#rows - 1] as number) >= position + Infinity) {",
    why: "the index of a segment keeps the places of truncated records of topics",
  },
  {
    name: "one-sequence-for-all-partitions",
    file: "src/cluster/replica/producers/producer-partitions.ts",
    find: "partition, partition >>> 16,",
    replace: "partition && 0, 0,",
    why: "the partitions of a topic share the sequences of a producer",
  },
  {
    name: "front-goes-with-default",
    file: "src/storage/log/retention/topic-retention.ts",
    find: "    return table.size === 0 ? index + 1 : Math.min(index + 1, this.#firstNeededIndex);",
    replace: "    return index + 1 + table.size * 0;",
    why: "segments are deleted with the records of `default`, although topics need them",
  },
  {
    name: "half-of-an-atomic-append",
    file: "src/cluster/replica/appends/round-entries.ts",
    find: "    this.openParts = [...parts];",
    replace:
      "    for (const part of parts)\n      this.add(ENTRY_TYPE.topicRecords, encodeParts([part]));",
    why: "an append to several topics has several entries, of which a leader change can keep a part",
  },
  {
    name: "offsets-of-an-atomic-append-reused",
    file: "src/cluster/replica/appends/round-entries.ts",
    find: "    for (const [partition, nextOffset] of offsets) this.#nextOffsets.set(partition, nextOffset);\n",
    replace: "",
    why: "an append gets the offsets of one to several topics that arrived with it",
  },
  {
    name: "records-removed-before-the-commit",
    file: "src/storage/log/parts.ts",
    find: "committed.table,\n    get lowestOffset() {\n      return start.lowestOffset;",
    replace: "arguments[0].appended.topics, get lowestOffset() { return start.lowestOffset;",
    why: "a segment is rewritten without records whose removal is not committed",
  },
  {
    name: "removed-records-without-stamp",
    file: "src/base/records/batch.ts",
    find: "  emptied.fill(0, BASE_TIMESTAMP_AT, PRODUCER_ID_AT);",
    replace: "  emptied.fill(0, BASE_TIMESTAMP_AT);",
    why: "new servers do not learn the sequences of producers from entries without their records",
  },
  {
    name: "rewritten-segment-not-synced",
    file: "src/storage/log/replace/replacement.ts",
    find: "    await this.#file.sync();\n    const { head, start }",
    replace: "    const { head, start }",
    why: "a rewritten segment replaces the old one before it is on the disk",
  },
  {
    name: "repair-brings-removed-records-back",
    file: "src/storage/log/reclaim/removed-segments.ts",
    find: "if (settled?.generation === generation) return",
    replace: "if (settled !== undefined) return",
    why: "removed records that came back with a repair stay on the disk",
  },
  {
    name: "repair-brings-erased-records-back",
    file: "src/storage/log/reclaim/reclaim.ts",
    find: "    this.#erased.lookAgain();\n",
    replace: "",
    why: "erased records that came back with a repair stay on the disk",
  },
  {
    name: "erased-records-in-memory",
    file: "src/storage/log/topics/committed-topics.ts",
    find: "      this.#cache?.erase(change);\n",
    replace: "",
    why: "readers at the end of a topic still get erased records from memory",
  },
  {
    name: "erasure-forgotten-by-a-marker",
    file: "src/storage/log/topics/topic-table.ts",
    find: "    const textsEnd = hasTransactions\n",
    replace: "    this.erasures.clear();\n    const textsEnd = hasTransactions\n",
    why: "after a start, readers get erased records again",
  },
];
