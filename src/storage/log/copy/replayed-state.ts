import { assert } from "#base";
import type { Entry } from "#base";
import { controlAfter, controlOf, noSideState } from "../format/control-entries.ts";
import type { Control, SideState } from "../format/control-entries.ts";
import { markerAt, type PrefixMarker } from "../format/side-file.ts";
import { cursorOfMarker } from "../format/side-file.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { Cursor } from "../segment/scan.ts";
import { LogState } from "../topics/log-state.ts";
import type { TopicTable } from "../topics/topic-table.ts";

/** Rebuilds a log's state by starting from a prefix marker (a Raft snapshot) and replaying the entries after it. */
export class ReplayedState {
  readonly #state: LogState;
  #control: Control;
  #cursor: Cursor;

  /**
   * `above` is state that a higher layer derives from entries, such as the producer table. By default none is rebuilt.
   */
  constructor(start: PrefixMarker, above: SideState = noSideState) {
    this.#state = new LogState(above);
    this.#state.restore(start.state);
    this.#control = controlOf(start);
    this.#cursor = cursorOfMarker(start);
  }

  get cursor(): Cursor {
    return this.#cursor;
  }

  get control(): Control {
    return this.#control;
  }

  get topics(): TopicTable {
    return this.#state.topics;
  }

  apply(entry: Entry): void {
    assert(entry.index === this.#cursor.index, "entries are replayed without gaps");
    this.#control = controlAfter(this.#control, entry);
    this.#state.apply(entry);
    this.#cursor = cursorAfter(entry);
  }

  marker(): PrefixMarker {
    return markerAt(this.#cursor, this.#control, this.#cursor.index - 1, this.#state.encode());
  }
}
