/** Saves the records of the list as JSON lines, which `proglog log import` reads. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { invalid } from "#base";
import { type FoundRecord, type HttpRecord, ProglogError } from "#clients/browser";
import { Button, formatBytes, plural, sentence, toast } from "../kit/index.ts";
import * as limits from "../limits.ts";
import { log } from "../state/server.ts";
import { isDecoded } from "./content.ts";
import { jsonOf } from "./curl.ts";
import type { Item } from "./feed.ts";

/**
 * Returns the complete record as stored. Fetches it from the server if the list's copy is truncated or schema-decoded.
 * Returns undefined if the record has been erased or deleted.
 */
async function wholeOf(found: FoundRecord): Promise<HttpRecord | undefined> {
  if (found.isErased) return undefined;
  if (!found.isCut && !isDecoded(found)) return found;
  const { topic, partition, offset } = found;
  const signal = AbortSignal.timeout(limits.actionTimeoutMs);
  const record = await log
    .topic(topic, { partition })
    .read(offset, { consistency: "stale", signal });
  // The listed record had content. If it has none now, it was erased meanwhile.
  const hasContent = record.key !== null || record.value !== null || record.headers.length > 0;
  return record.offset === offset && hasContent ? record : undefined;
}

async function download(topic: string, items: readonly Item[]): Promise<void> {
  const oldestFirst = items
    .flatMap((item) => (item.kind === "record" ? item.record : []))
    .reverse();
  const bytes = oldestFirst.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  if (bytes > limits.downloadBytesMax) {
    throw invalid(
      `these records exceed the download limit of ${formatBytes(limits.downloadBytesMax)}: display fewer records, or use proglog log export`,
    );
  }
  const lines: string[] = [];
  for (const found of oldestFirst) {
    const record = await wholeOf(found);
    if (record === undefined) continue;
    const { offset, timestampMs, partition } = found;
    const json = { offset, timestamp_ms: timestampMs, topic, partition, ...jsonOf(record) };
    lines.push(`${JSON.stringify(json)}\n`);
  }
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(lines, { type: "application/x-ndjson" }));
  link.download = `${topic}.jsonl`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), limits.actionTimeoutMs);
  const gone = oldestFirst.length - lines.length;
  const rest = gone > 0 ? `, excluding ${plural(gone, "erased or deleted record")}` : "";
  toast(`Downloaded ${plural(lines.length, "record")}${rest}.`);
}

export function DownloadButton(props: {
  readonly topic: string;
  readonly items: readonly Item[];
}): VNode {
  const [isBusy, setBusy] = useState(false);
  const start = (): void => {
    setBusy(true);
    download(props.topic, props.items)
      .catch((caught: unknown) => toast(sentence(ProglogError.from(caught).message), "error"))
      .finally(() => setBusy(false));
  };
  return (
    <Button
      small
      icon="download"
      label="Download the displayed records as JSON lines"
      disabled={isBusy}
      onClick={start}
    />
  );
}
