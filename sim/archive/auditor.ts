/**
 * The rules for an archive:
 *
 *     A1   It has only committed entries, and every accepted restore equals the model at its index,
 *          apart from later erasures. That holds for a damaged archive too.
 *     A2   It never loses an entry that a writer has counted, and everything that `head` lists exists,
 *          unless the store has lost it.
 *     A3   No restore has content whose erasure is archived. After the faults, no object has it.
 *     A4   While the servers hold their logs, every index within the retention can be restored.
 *     A5   Appends commit while the store is down.
 *     A6   A restore writes no record that is removed at its target.
 *     A7   A restore gives up only if a request fails for a minute, or if the writer replaces what it needs.
 *          It downloads no byte of the tail twice.
 *     A8   A target before a harmed object can be restored, and so can the target that a refusal advises.
 *     A9   The leader replaces a harmed object whose entries it has, reports the others, and reports no intact one.
 *     A10  A server with `archive-restore` ends when another one has its archive. It starts again only if it
 *          has not seen that loss and cannot read the archive.
 */
import { type ArchiveView, readArchive } from "../../src/storage/archive/index.ts";
import { isSparse, keyOf } from "../../src/storage/archive/packs/row.ts";
import type { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { decodeBatch, equalBytes, ProglogError } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { ProducerTable } from "../../src/cluster/replica/index.ts";
import type { Report } from "../checkers/index.ts";
import type { Bucket } from "./bucket.ts";
import type { Harm } from "./harm.ts";
import { ancestorAt, type History, lineageOf, textOf, topicsAfter } from "./history.ts";
import type { ModelPartition, Node } from "./history.ts";

interface Restored {
  readonly log: Log;
  readonly producers: ProducerTable;
  readonly view: ArchiveView;
  readonly index: number;
}

type Difference = readonly [rule: string, what: string];

export class Auditor {
  readonly bucket: Bucket;
  /** The last entry that a writer has counted as archived. */
  counted: Node | undefined;
  /** The index after the last pack. */
  packsEnd = 0;
  /** Values whose erasure was counted while an object had its entry: not so within a gap. */
  readonly erasedValues: Set<string> = new Set();
  /** All objects that the store has lost or damaged, also those that are replaced by now. */
  readonly harms: Harm[] = [];
  readonly #history: History;
  readonly #report: Report;

  constructor(bucket: Bucket, history: History, report: Report) {
    this.bucket = bucket;
    this.#history = history;
    this.#report = report;
    bucket.onReplaced = () => void this.look();
  }

  /** A writer or a backup says that the archive has this entry. */
  count(node: Node | undefined): void {
    if (node === undefined || ancestorAt(this.counted, node.entry.index) === node) return;
    const { counted } = this;
    if (counted !== undefined && ancestorAt(node, counted.entry.index) !== counted) {
      const indexes = `${counted.entry.index} and ${node.entry.index}`;
      this.#report("A2", `the entries ${indexes} count as archived, and no log has both`);
    }
    if (!node.isCommitted) this.#report("A1", `entry ${node.entry.index} is archived uncommitted`);
    this.counted = node;
  }

  /** The objects as they would be without any harm. */
  intactCopy(): MemoryStore {
    const store = this.bucket.direct.copy();
    for (const { key, original } of this.harms) store.objects.set(key, original);
    return store;
  }

  /** Checks the objects as they are now, apart from their harm. */
  async look(): Promise<ArchiveView | undefined> {
    let { counted } = this;
    const store = this.intactCopy();
    const harms = [...this.harms];
    let view: ArchiveView | undefined;
    try {
      view = await readArchive(store);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      this.#report("A2", error.message);
      return undefined;
    }
    this.packsEnd = Math.max(this.packsEnd, view?.head.packsEnd ?? 0);
    const missing = view?.packs.map(keyOf).find((key) => !store.objects.has(key));
    if (missing !== undefined) this.#report("A2", `${missing} is listed, and does not exist`);
    const end = view && this.endOf(view);
    // Nothing lists the newest tail objects, so a claim can end the tail before a lost one.
    for (const { row, kind } of harms) {
      if (kind === "lost" && row?.kind === "tail" && row.after.index > (view?.head.packsEnd ?? 0)) {
        counted = ancestorAt(counted, row.before.index - 1) ?? counted;
      }
    }
    if (counted !== undefined && ancestorAt(end, counted.entry.index) !== counted) {
      const message = `entry ${counted.entry.index} was archived, and the archive that ends at ${end?.entry.index ?? 0} lacks it`;
      this.#report("A2", message);
    } else if (view !== undefined) {
      for (const value of this.#erasedIn(view, counted)) this.erasedValues.add(value);
    }
    return view;
  }

  /** The last entry of an archive. */
  endOf({ packs, tail }: ArchiveView): Node | undefined {
    const after = (tail.at(-1) ?? packs.at(-1))?.after;
    if (after === undefined) return undefined;
    const node = this.#history.find(after.index - 1, after.term, after.appendedAt, this.counted);
    if (node?.isCommitted !== true) {
      this.#report("A1", `the archive ends with entry ${after.index - 1}, which is not committed`);
    }
    return node;
  }

  /** The values that the archived entries up to `last` erase. */
  #erasedIn({ packs, tail }: ArchiveView, last: Node | undefined): string[] {
    const values: string[] = [];
    for (let node = last; node !== undefined; node = node.parent) {
      const erased = this.#history.erasedBy(node);
      const { index } = node.entry;
      // The writer reports the part of a sparse pack below its log start as a gap.
      const has = (row: (typeof packs)[number]): boolean =>
        row.before.index <= index &&
        index < row.after.index &&
        !(isSparse(row) && index < row.logStartAfter);
      if (erased.length > 0 && (packs.some(has) || tail.some(has))) values.push(...erased);
    }
    return values;
  }

  /** The values that the entries of a harmed tail object erase, while no pack of the view has those. */
  erasedInTail({ row }: Harm, { head }: ArchiveView): string[] {
    if (row?.kind !== "tail" || row.after.index <= head.packsEnd) return [];
    const { index, term, appendedAt } = row.after;
    return lineageOf(this.#history.find(index - 1, term, appendedAt, this.counted))
      .filter(({ entry }) => entry.index >= row.before.index)
      .flatMap((node) => this.#history.erasedBy(node));
  }

  /** Makes a log that is about to be restored report the removed records that it gets before `wholeFromIndex`. */
  watchRestore(
    log: Log,
    { view, index }: Pick<Restored, "view" | "index">,
    wholeFromIndex: number,
  ): void {
    const nodes = lineageOf(ancestorAt(this.endOf(view), index));
    const topics = topicsAfter(nodes);
    const append = log.append.bind(log);
    log.append = (entry) => {
      append(entry);
      const facts = nodes[entry.index - (nodes[0]?.entry.index ?? 0)]?.facts;
      if (facts?.kind !== "append" || entry.index >= wholeFromIndex) return;
      for (const { topicId, partition, from, values } of facts.batches) {
        const lowestOffset = topics.get(topicId)?.partitions[partition]?.lowestOffset ?? Infinity;
        if (from + values.length > lowestOffset) continue;
        if (values.some((value) => value !== "" && Buffer.from(entry.payload).includes(value))) {
          this.#report(
            "A6",
            `a restore to index ${index} writes the removed record of entry ${entry.index}`,
          );
        }
      }
    };
  }

  /** `erasedBefore`: `erasedValues` when the restore began. */
  async checkRestored(restored: Restored, erasedBefore: ReadonlySet<string>): Promise<void> {
    const found = await this.#difference(restored, erasedBefore);
    if (found !== undefined) {
      this.#report(found[0], `a restore to index ${restored.index} ${found[1]}`);
    }
  }

  async #difference(
    { log, producers, view, index }: Restored,
    erasedBefore: ReadonlySet<string>,
  ): Promise<Difference | undefined> {
    const end = this.endOf(view);
    const node = ancestorAt(end, index);
    if (node === undefined || node !== this.#history.lastOf(log, node)) {
      return ["A1", "ends with another entry"];
    }
    const nodes = lineageOf(node);
    const erased = new Set([...erasedBefore, ...this.#erasedIn(view, end)]);
    const topics = topicsAfter(nodes);
    const names = [...log.topics.all].map(({ id, name }) => `${id} ${name}`).sort();
    const expected = [...topics].flatMap(([id, { name }]) => (id === 0 ? [] : `${id} ${name}`));
    if (names.join() !== expected.sort().join()) {
      return ["A1", `has the topics "${names.join()}" instead of "${expected.join()}"`];
    }
    for (const [topicId, { name, partitions }] of topics) {
      for (const [partition, model] of partitions.entries()) {
        const [rule, what] =
          (await this.#compare(log, { topicId, partition }, model, erased)) ?? [];
        if (rule !== undefined) return [rule, `${what ?? ""} in ${name}/${partition}`];
      }
    }
    const table = new ProducerTable();
    for (const { entry } of nodes) table.apply(entry);
    return equalBytes(table.encode(), producers.encode())
      ? undefined
      : ["A1", "has other producers"];
  }

  async #compare(
    log: Log,
    id: { readonly topicId: number; readonly partition: number },
    { lowestOffset, values }: ModelPartition,
    erased: ReadonlySet<string>,
  ): Promise<Difference | undefined> {
    const found = log.committedTopics.table.partition(id);
    const range = found ?? { lowestOffset: log.records.lowestOffset, nextOffset: log.nextOffset };
    if (range.lowestOffset !== lowestOffset || range.nextOffset !== values.length) {
      const offsets = `${range.lowestOffset} to ${range.nextOffset}`;
      return ["A1", `has the offsets ${offsets} instead of ${lowestOffset} to ${values.length}`];
    }
    const reader = found === undefined ? log.records : log.records.partition(found);
    for (let next = lowestOffset; next < values.length;) {
      const options = { maxBytes: 1 << 20, limitOffset: values.length };
      const batches = await reader.readBatches(next, options).catch((error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
        return [];
      });
      const from = next;
      for (const record of batches.flatMap((batch) => decodeBatch(batch))) {
        if (record.offset < from) continue;
        const value = textOf(record.value);
        const appended = values[next] ?? "";
        const mayBe = value === "" ? this.#history.erasedValues.has(appended) : value === appended;
        if (record.offset !== next || !mayBe) return ["A1", `has "${value}" at offset ${next}`];
        if (value !== "" && erased.has(value)) return ["A3", `has the erased offset ${next}`];
        next += 1;
      }
      if (next === from) return ["A1", `cannot read offset ${next}`];
    }
    return undefined;
  }

  /** What the writer still has to delete or rewrite; undefined if nothing. */
  leftover(view: ArchiveView): string | undefined {
    const { objects } = this.bucket.direct;
    const used = new Set([...view.packs, ...view.tail].map(keyOf));
    const pages = this.bucket.direct.keys("pages/");
    if (pages.length !== view.head.pages.length) return `${pages.length} pages exist`;
    if (view.head.erasures.length > 0) return "erasures are pending";
    for (const [key, bytes] of objects) {
      if (!key.startsWith("packs/") && !key.startsWith("tail/")) continue;
      if (!used.has(key)) return `${key} is not needed`;
      const text = Buffer.from(bytes).toString("latin1");
      for (const value of this.erasedValues) {
        if (text.includes(value)) return `${key} has the erased value "${value.slice(0, 10)}"`;
      }
    }
    return undefined;
  }
}
