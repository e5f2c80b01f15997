/** Compares reads with the model. */
import { hasCode } from "../../src/base/index.ts";
import type { Bounds, Driver } from "./driver.ts";
import { ERASED, LOST, OUTSIDE, resultAt, stableOffsetOf, topicOf } from "./model/content.ts";
import type { Content, Topic } from "./model/content.ts";
import { Violation } from "./violation.ts";

const WHOLE_TOPIC_BYTES = 16_000;

/** A value without its padding. */
export function resultOf(value: Uint8Array | null): string {
  if (value === null) return ERASED;
  return Buffer.from(value.buffer, value.byteOffset, value.length).toString("latin1").trimEnd();
}

/** Reads all topics while the log may change. */
export async function readConcurrently(driver: Driver, maxBytes: number): Promise<void> {
  for (const name of driver.topics) {
    const bounds = driver.boundsOf(name);
    for (let offset = bounds.lowestOffset; offset < bounds.endOffset;) {
      offset = await checkRead(driver, name, offset, maxBytes);
    }
  }
}

/** Each result must have been right at some time during the read. Returns the next offset. */
export async function checkRead(
  driver: Driver,
  name: string,
  from: number,
  maxBytes: number,
): Promise<number> {
  const possible = driver.timeline.watch();
  const results = await readPage(driver, name, from, maxBytes);
  const topics = possible().map((content) => topicOf(content, name));
  for (const [at, result] of results.entries()) {
    if (result === LOST && driver.machine.hasFailedRead) continue;
    if (!topics.some((topic) => allows(driver, topic, from + at, result))) {
      throw mismatch("wrong-read", name, topics[0] as Topic, from + at, result);
    }
  }
  return from + results.length;
}

/** Reads all topics of an idle log. Together they must match one content of the model. */
export async function checkContent(driver: Driver): Promise<void> {
  let contents = driver.timeline.current;
  for (const name of driver.topics) {
    const bounds = driver.boundsOf(name);
    contents = withBounds(contents, name, bounds);
    for (let offset = bounds.lowestOffset; offset < bounds.endOffset;) {
      for (const result of await readPage(driver, name, offset, WHOLE_TOPIC_BYTES)) {
        const at = offset++;
        const expected = topicOf(contents[0] as Content, name);
        contents = contents.filter((each) => allows(driver, topicOf(each, name), at, result));
        if (contents.length === 0) throw mismatch("wrong-content", name, expected, at, result);
      }
    }
  }
  await driver.confirm(contents);
}

function withBounds(contents: readonly Content[], name: string, bounds: Bounds): Content[] {
  const found = `${bounds.lowestOffset} to ${bounds.endOffset}`;
  const expected = contents.map((content) => {
    const topic = topicOf(content, name);
    return `${topic.lowestOffset} to ${stableOffsetOf(topic)}`;
  });
  if (expected.includes(found)) return contents.filter((_, at) => expected[at] === found);
  const message = `topic ${name} has the offsets ${found} instead of ${expected[0]}`;
  throw new Violation("wrong-content", message);
}

/** Returns at least one result. */
async function readPage(
  driver: Driver,
  name: string,
  offset: number,
  maxBytes: number,
): Promise<string[]> {
  try {
    const results = await driver.read(name, offset, maxBytes);
    return results.length > 0 ? results : [OUTSIDE];
  } catch (error) {
    return [resultOfError(driver, error)];
  }
}

/** Rethrows the errors that say nothing about an offset. */
export function resultOfError({ machine }: Driver, error: unknown): string {
  machine.trace?.(`# a read fails: ${(error as Error).stack}`);
  if (hasCode(error, "OFFSET_OUT_OF_RANGE") || hasCode(error, "UNKNOWN_LOG")) return OUTSIDE;
  if (hasCode(error, "DATA_LOSS")) return LOST;
  throw error;
}

function allows({ damage }: Driver, topic: Topic, offset: number, result: string): boolean {
  if (result !== LOST) return result === resultAt(topic, offset);
  return damage?.values.includes(topic.slots[offset]?.value ?? "") === true;
}

function mismatch(
  rule: "wrong-read" | "wrong-content",
  name: string,
  expected: Topic,
  offset: number,
  result: string,
): Violation {
  const message = `topic ${name} returns ${result} instead of ${resultAt(expected, offset)} at offset ${offset}`;
  return new Violation(rule, message);
}
