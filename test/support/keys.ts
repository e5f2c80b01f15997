import { below, seededRandom } from "../../src/base/index.ts";

/** Counts of partitions for comparisons with Kafka's clients. A prime shows errors in any bit. */
export const PARTITION_COUNTS: readonly number[] = [2, 12, 1_021, 1_024];

/** 10,000 seeded keys: an empty one, short and long ones, text beyond ASCII, and any bytes. */
export function randomKeys(): Buffer[] {
  const random = seededRandom(43);
  const numbers = (lengthMax: number, from: number, count: number): number[] =>
    Array.from({ length: below(random, lengthMax + 1) }, () => from + below(random, count));
  const kinds = [
    () => Buffer.from(numbers(8, 0x20, 0x5f)),
    () => Buffer.from(numbers(12, 0, 256)),
    () =>
      Buffer.from(String.fromCodePoint(...numbers(20, 0xa0, 0xd000), ...numbers(2, 0x1f600, 64))),
    () => Buffer.from(numbers(1_000, 0, 256)),
  ];
  const keys = Array.from({ length: 9_999 }, (_, at) =>
    (kinds[at % kinds.length] as () => Buffer)(),
  );
  return [Buffer.alloc(0), ...keys];
}
