import { encodeBase64, erasedRecordToJson, recordToJson, recordToJsonChunks } from "#api/codecs";
import { printable } from "#base";
import type { RecordCursor } from "#base";
import type { LogRecord } from "#clients/node";
import type { Output } from "./output.ts";

export const RECORD_FORMATS = ["value", "json", "base64", "columns"] as const;
export type RecordFormat = (typeof RECORD_FORMATS)[number];

/** Only JSON shows `isErased`. */
export type RecordPrinter = (record: LogRecord, partition: number, isErased?: boolean) => void;

const EMPTY = new Uint8Array(0);

/**
 * Returns the function with which `consume` prints a record. `wholeTopic` is the topic's name if all partitions are
 * being read. JSON output then includes each record's topic and partition.
 */
export function printerOf(
  out: Output,
  format: RecordFormat,
  keySeparator: string | undefined,
  wholeTopic: string | undefined,
): RecordPrinter {
  switch (format) {
    case "value":
      return ({ key, value }) => {
        if (keySeparator !== undefined) {
          out.write(key ?? EMPTY);
          out.write(keySeparator);
        }
        if (value !== null) out.write(value);
        out.write("\n");
      };
    case "base64":
      return ({ key, value }) => {
        const start = keySeparator === undefined ? "" : encodeBase64(key ?? EMPTY) + keySeparator;
        out.line(start + encodeBase64(value ?? EMPTY));
      };
    case "columns":
      return ({ offset, key, value }, partition) =>
        out.line(`${partition}\t${offset}\t${column(key)}\t${column(value)}`);
    case "json":
      return (record, partition, isErased = false) => {
        const source = wholeTopic === undefined ? undefined : { topic: wholeTopic, partition };
        out.line(isErased ? erasedRecordToJson(record, source) : recordToJson(record, source));
      };
  }
}

/** Tabs and line breaks are escaped, so that each record is one line of four columns. */
function column(bytes: Uint8Array | null): string {
  return printable(Buffer.from(bytes ?? EMPTY).toString());
}

/**
 * Writes the record at the cursor as JSON, and then `suffix`. If it returns a promise, the caller must await it
 * (backpressure).
 */
export function writeRecord(
  out: Output,
  cursor: RecordCursor,
  suffix: string,
): Promise<void> | undefined {
  if (cursor.isOversized) return writeChunks(out, cursor, suffix);
  out.text(recordToJson(cursor.record()) + suffix);
  return out.isFull ? out.flush() : undefined;
}

async function writeChunks(out: Output, cursor: RecordCursor, suffix: string): Promise<void> {
  for (const chunk of recordToJsonChunks(cursor, () => cursor.bytes)) {
    out.text(chunk);
    if (out.isFull) await out.flush();
  }
  out.text(suffix);
}
