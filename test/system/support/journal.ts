import assert from "node:assert/strict";
import type { Client } from "../../../src/clients/node/index.ts";

/**
 * Records the responses of a server outside of its process, and compares them with its log. Each
 * value is sent once, so a second one is a duplicate.
 */
export class Journal {
  acknowledged = 0;
  unanswered = 0;
  refused = 0;
  /** The acknowledged value at each offset. */
  readonly #promised: (string | undefined)[] = [];
  /** The values that the server reported as not appended. */
  readonly #refused = new Set<string>();
  /** The values that readers received at each offset, and the offset of each value. */
  readonly #seen: string[] = [];
  readonly #offsets = new Map<string, number>();

  /** Records an acknowledgement. */
  promise(offset: number, value: string): void {
    assert.equal(this.#promised[offset], undefined, `offset ${offset} was assigned twice`);
    this.#promised[offset] = value;
    this.acknowledged++;
  }

  /** Records a value that was rejected, or whose outcome is unknown. */
  noPromise(value: string, isRefused: boolean): void {
    if (isRefused) {
      this.#refused.add(value);
      this.refused++;
    } else {
      this.unanswered++;
    }
  }

  /** The number of records that were read from the log. */
  get count(): number {
    return this.#seen.length;
  }

  offsetOf(value: string): number | undefined {
    return this.#offsets.get(value);
  }

  /**
   * Compares the log with the journal, either completely or from the end of the last comparison.
   */
  async compare(client: Client, extent: "new" | "all"): Promise<void> {
    // Read before the request, because other writers may get acknowledgements in the meantime.
    const promised = this.#promised.length;
    const { lowest, next } = await client.offsets();
    assert.equal(lowest, 0, "no record was deleted");
    assert.ok(next >= promised, `next is ${next}, ${promised} acknowledged`);
    let offset = extent === "all" ? 0 : this.#seen.length;
    const limit = next - offset;
    if (limit > 0) {
      for await (const record of client.records({ from: offset, limit })) {
        assert.equal(record.offset, offset, "offsets are dense");
        this.#see(offset++, Buffer.from(record.value ?? []).toString());
      }
    }
    assert.ok(offset >= next, "every record was read");
  }

  #see(offset: number, value: string): void {
    assert.equal(value, this.#promised[offset] ?? value, `the acknowledged value at ${offset}`);
    assert.equal(value, this.#seen[offset] ?? value, `the value read earlier at ${offset}`);
    assert.equal(this.#refused.has(value), false, `${value} was rejected, but is at ${offset}`);
    const at = this.#offsets.get(value) ?? offset;
    assert.equal(at, offset, `${value} is at ${at} and at ${offset}`);
    this.#seen[offset] = value;
    this.#offsets.set(value, offset);
  }
}
