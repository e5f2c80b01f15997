/** Converts a handler's return value to the result that a queue with outcomes stores. */
import { limits, ProglogError, rejected, utf8Length } from "#base";
import { jsonText } from "../json-text.ts";
import type { Handling } from "./delivery.ts";
import { describeError, errorMessageOf } from "./error-text.ts";

const UTF8_BYTES_PER_CHAR_MAX = 3;
const NOT_STORED = "the handler's return value cannot be stored";

/** A value that cannot be stored rejects the job, because another attempt would only repeat the handler's effects. */
export function encodeResult(handling: Handling): void {
  if (handling.returned === undefined || handling.verdict !== undefined) return;
  try {
    handling.result = resultText(handling.returned);
  } catch (reason) {
    handling.verdict = { outcome: "reject", reason };
  }
}

function resultText(value: unknown): string {
  let text: string;
  try {
    text = jsonText(value);
  } catch (error) {
    throw rejected(`${NOT_STORED}: ${errorMessageOf(error) ?? describeError(error)}`);
  }
  const bytesMax = limits.delayedRecordBytesMax;
  if (text.length * UTF8_BYTES_PER_CHAR_MAX <= bytesMax) return text;
  const bytes = utf8Length(text);
  if (bytes <= bytesMax) return text;
  throw new ProglogError(
    "RECORD_TOO_LARGE",
    `${NOT_STORED}: it has ${bytes} bytes as JSON, and at most ${bytesMax} are allowed: store it elsewhere, and return its location`,
  );
}
