/** Inspects and damages the files of a log without disk calls. */
import assert from "node:assert/strict";
import type { Driver } from "./driver.ts";
import { type Content, topicOf } from "./model/content.ts";

/** The sorted paths that end with a suffix. */
export function filesOf({ machine, directory }: Driver, suffix: string = ""): string[] {
  const names = machine.disk.medium.names(directory).filter((name) => name.endsWith(suffix));
  return names.map((name) => `${directory}/${name}`);
}

export function bytesOf({ machine }: Driver, path: string): Buffer {
  const { buffer, byteOffset, length } = machine.disk.medium.bytes(path);
  return Buffer.from(buffer, byteOffset, length);
}

export function hasEmptyActiveSegment(driver: Driver): boolean {
  return bytesOf(driver, filesOf(driver, ".log").at(-1) as string).length === 0;
}

/** Flips a bit in the `nth` file with a suffix. Negative numbers count from the end. */
export function damageFile(driver: Driver, suffix: string, nth: number, position: number): void {
  const path = filesOf(driver, suffix).at(nth) ?? assert.fail(`no ${suffix} file number ${nth}`);
  driver.machine.disk.medium.flipBit(path, 8 * position);
  driver.damage ??= { values: [] };
}

/** Flips a bit in the value of a record. A negative offset counts from the end. */
export function damageRecord(
  driver: Driver,
  topic: string,
  offset: number,
  content: Content = driver.timeline.current[0] as Content,
): void {
  const { value } = topicOf(content, topic).slots.at(offset) ?? assert.fail("no such record");
  damageStored(driver, value, Buffer.from(value));
}

/** Flips a bit in the bytes that a segment has for a record. */
export function damageStored(driver: Driver, value: string, stored: Uint8Array): void {
  const path = filesOf(driver, ".log").find((each) =>
    bytesOf(driver, each).includes(Buffer.from(stored)),
  );
  assert.ok(path !== undefined, `no segment has ${value}`);
  driver.machine.disk.medium.flipBit(path, 8 * bytesOf(driver, path).indexOf(stored));
  driver.damage = { ...driver.damage, values: [...(driver.damage?.values ?? []), value] };
}
