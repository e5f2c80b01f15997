/** Finds mistakes in a log's directory that the next start would repair, and so hide. */
import { basename } from "node:path";
import { decodeColdList } from "../../src/storage/log/format/cold-list.ts";
import { decodeSide } from "../../src/storage/log/index.ts";
import type { Driver } from "./driver.ts";
import { bytesOf, filesOf } from "./files.ts";
import { Violation } from "./violation.ts";

/** Call this when no work is running. A failed call may leave such mistakes, so it turns the checks off. */
export function checkDirectory(driver: Driver): void {
  if (driver.machine.failedCall !== undefined) return;
  const paths = new Set(filesOf(driver));
  for (const path of paths) {
    const side = path.replace(/(?<=\d)\.(log|index|time|parts|kept|newest)$/, ".side");
    if (path.endsWith(".tmp") || !paths.has(side)) {
      throw new Violation("stray-file", `${basename(path)} belongs to no segment`);
    }
  }
  if (paths.has(`${driver.directory}/cold.list`)) checkColdLinks(driver);
}

/** Each link in `cold.list` must agree with the `.side` file of its segment. */
function checkColdLinks(driver: Driver): void {
  const { directory, log } = driver;
  const copies = bytesOf(driver, `${directory}/cold.list`);
  const list = decodeColdList(copies.subarray(0, copies.length / 2));
  for (const { head } of list?.rows ?? []) {
    const { firstIndex, previousFirstIndex } = head;
    // A link may point before the log: to a deleted segment, or to one that was fetched back shorter.
    if (
      previousFirstIndex < log.entries.firstIndex ||
      !log.tiering.isCold(firstIndex, firstIndex)
    ) {
      continue;
    }
    const path = filesOf(driver, ".side").find(
      (each) => Number.parseInt(basename(each), 10) === firstIndex,
    );
    const side = path === undefined ? undefined : decodeSide(bytesOf(driver, path));
    if (side === undefined || side.previousFirstIndex === previousFirstIndex) continue;
    const message = `cold.list links segment ${firstIndex} to ${previousFirstIndex} instead of ${side.previousFirstIndex}`;
    throw new Violation("stale-link", message);
  }
}
