import { encodeLogStart, flagsOfTable, topicsIn } from "../../log/index.ts";
import type { Control, PrefixMarker, TopicTable } from "../../log/index.ts";
import { keyOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { damagedObject } from "../packs/stored.ts";
import type { ReadableStore } from "../packs/stored.ts";

/**
 * Throws `DATA_LOSS` unless the entries before a pack lead to the state that it has. Producers are
 * not compared, because versions differ in which ones they forget.
 */
export function checkState(
  store: ReadableStore,
  row: Row,
  side: PrefixMarker,
  { control, topics }: { readonly control: Control; readonly topics: TopicTable },
): void {
  const stored = topicsIn(side.state);
  // A server that computed its state without damaged entries has marked it, and it may differ.
  if (topics.isIncomplete || flagsOfTable(stored).isIncomplete) return;
  const isSame =
    control.featureLevel === side.featureLevel &&
    Buffer.compare(encodeLogStart(control.logStart), encodeLogStart(side.logStart)) === 0 &&
    Buffer.compare(topics.encode(), stored) === 0;
  if (isSame) return;
  throw damagedObject(store, keyOf(row), "the entries before it lead to another state than it has");
}
