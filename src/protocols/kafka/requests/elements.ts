/** Helpers for requests that list many topics, partitions or groups. */
import { invalid } from "#base";
import type { KafkaCall } from "../call.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { ownTurn, Pacer } from "../long-steps.ts";

/**
 * The maximum number of array elements, such as topic settings, that a response may contain in addition to one per
 * request element. This bounds memory, because each element can take more than a hundred bytes.
 */
export const RESPONSE_ELEMENTS_MAX: number = 3 * baseLimits.partitionsMax;

/**
 * Returns the total length of a request's number arrays, such as partition indexes, or throws if it is too large. The
 * decoder's limits treat numbers as cheap, but each number can produce a whole struct in the response.
 */
export function checkElementCount<List>(
  api: string,
  lists: readonly List[],
  lengthOf: (list: List) => number,
): number {
  const count = lists.reduce((sum, list) => sum + lengthOf(list), 0);
  if (count <= RESPONSE_ELEMENTS_MAX) return count;
  throw invalid(
    `the ${api} request contains ${count} elements; the limit is ${RESPONSE_ELEMENTS_MAX}`,
  );
}

/**
 * Maps the elements to their results, in order. A request can have 400,000 elements, so they are processed in chunks of
 * `perTurn`. Each chunk starts in a new event loop turn, after the previous chunk has finished.
 */
export async function mapElements<Element, Result>(
  call: Pick<KafkaCall, "sender">,
  elements: Iterable<Element>,
  resultOf: (element: Element) => Result | Promise<Result>,
  perTurn: number = limits.kafkaElementsPerTurn,
): Promise<Result[]> {
  const results: Result[] = [];
  let begun: (Result | Promise<Result>)[] = [];
  for (const element of elements) {
    if (begun.length === perTurn) {
      results.push(...(await settled(begun)));
      begun = [];
      await ownTurn(call.sender);
    }
    begun.push(resultOf(element));
  }
  results.push(...(await settled(begun)));
  return results;
}

/** Like `Promise.all`, but returns the array as is if it contains no promises. That saves a promise per element. */
function settled<Result>(begun: (Result | Promise<Result>)[]): Result[] | Promise<Result[]> {
  return begun.some((each) => each instanceof Promise) ? Promise.all(begun) : (begun as Result[]);
}

/** Sums a number over the elements, and yields to the event loop as often as `mapElements`. */
export async function sumEach<Element>(
  call: Pick<KafkaCall, "sender">,
  elements: Iterable<Element>,
  numberOf: (element: Element) => number,
): Promise<number> {
  let sum = 0;
  const pacer = new Pacer(call.sender);
  for (const element of elements) {
    if (pacer.isDue()) await pacer.pause();
    sum += numberOf(element);
  }
  return sum;
}

interface Partitioned {
  readonly partitions: readonly unknown[];
}

/** Like `mapElements`, for all partitions of several topics. */
export async function mapPartitions<Topic extends Partitioned, Result>(
  call: Pick<KafkaCall, "sender">,
  topics: readonly Topic[],
  resultOf: (partition: Topic["partitions"][number], topic: Topic) => Result | Promise<Result>,
): Promise<(Omit<Topic, "partitions"> & { readonly partitions: Result[] })[]> {
  const results = await mapElements(call, pairsOf(topics), ([partition, topic]) =>
    resultOf(partition, topic),
  );
  let at = 0;
  return mapElements(call, topics, (topic) => {
    const from = at;
    at += topic.partitions.length;
    return Object.assign({}, topic, { partitions: results.slice(from, at) });
  });
}

function* pairsOf<Topic extends Partitioned>(
  topics: readonly Topic[],
): Generator<readonly [partition: Topic["partitions"][number], topic: Topic], void> {
  for (const topic of topics) {
    for (const partition of topic.partitions) yield [partition, topic];
  }
}

/**
 * Removes elements with duplicate names, keeping the first occurrence. Otherwise a small request could cause a huge
 * response by repeating one name.
 */
export function withoutRepeats<Element>(
  elements: readonly Element[],
  nameOf: (element: Element) => string,
): Element[] {
  const firsts = new Map<string, Element>();
  for (const element of elements) {
    const name = nameOf(element);
    if (!firsts.has(name)) firsts.set(name, element);
  }
  return [...firsts.values()];
}
