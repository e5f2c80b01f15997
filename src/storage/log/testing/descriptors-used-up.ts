import { openSync } from "node:fs";
import { openLog } from "#clients/embedded";

/**
 * Uses up all descriptors of its process, then appends to many segments of a log and reads them.
 */
const log = await openLog(process.argv[2] ?? "", { segmentBytesMax: 2_000 });
let refusedToOthers = "";
while (refusedToOthers === "") {
  try {
    openSync(process.execPath, "r");
  } catch (error) {
    refusedToOthers = (error as NodeJS.ErrnoException).code ?? "";
  }
}
for (let i = 0; i < 200; i++) await log.append([{ value: Buffer.alloc(100, i) }]);
let read = 0;
for await (const record of log.records()) if (record.value?.[0] === record.offset) read += 1;
const segments = log.storage.entries.segmentCount;
process.stdout.write(JSON.stringify({ segments, read, refusedToOthers }));
await log.close();
