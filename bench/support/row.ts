import type { RowResult } from "./result.ts";

/** The command line options for rows. */
export interface RowOptions {
  /** Shorter measurements, for approximate figures. */
  readonly quick: boolean;
  /** Include rows that need much disk space. */
  readonly full: boolean;
  /** Compare the content, order and number of all records with what was sent. */
  readonly check: boolean;
  /** `background-replay` measures only the event loop's time. */
  readonly loopTime: boolean;
  /** The folder for CPU profiles of the row's processes. */
  readonly profileDirectory: string | undefined;
}

export interface RowContext extends RowOptions {
  /** An empty folder on a real disk for this row, which is deleted afterwards. */
  readonly directory: string;
}

/** A file of `rows/`: measures, and returns one or several lines of the table. */
export interface Row {
  run(context: RowContext): Promise<readonly RowResult[]>;
}

/** The number of measured pairs in every row with a comparison. */
export function pairsOf(options: RowOptions): number {
  return options.quick ? 3 : 5;
}
