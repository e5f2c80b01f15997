import { recordToJson, recordToJsonPieces } from "../../api/index.ts";
import type { RecordCursor } from "../../base/index.ts";
import type { Output } from "./output.ts";

/** Writes the record at the cursor as JSON, and then `suffix`. A promise means: wait for the output. */
export function writeRecord(
  out: Output,
  cursor: RecordCursor,
  suffix: string,
): Promise<void> | undefined {
  if (cursor.isOversized) return writePieces(out, cursor, suffix);
  out.text(recordToJson(cursor.record()) + suffix);
  return out.isFull ? out.flush() : undefined;
}

async function writePieces(out: Output, cursor: RecordCursor, suffix: string): Promise<void> {
  for (const piece of recordToJsonPieces(cursor, () => cursor.bytes)) {
    out.text(piece);
    if (out.isFull) await out.flush();
  }
  out.text(suffix);
}
