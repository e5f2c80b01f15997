/** Appends records above the size of an ordinary entry, so that all faults meet such entries. */
import { connect } from "../../../src/clients/node/index.ts";
import { createTopic } from "../load/operators.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const TOPIC = "documents";
const APPENDED = "large records";
const RECORD_BYTES = 3_200_000;
/** It doubles after each record, because a new server needs three seconds for one. */
const FIRST_PAUSE_MS = 10_000;
const TIMEOUT_MS = 10_000;

const valueAt = (offset: number): Buffer => Buffer.alloc(RECORD_BYTES, `document ${offset} `);

export async function largeRecords({ lab, journal, signal }: Scene): Promise<Part> {
  await createTopic(lab, TOPIC, 1, { "max.message.bytes": String(RECORD_BYTES) });
  let acknowledgedEnd = 0;
  const append = async (): Promise<void> => {
    const options = { topic: TOPIC, recordBytesMax: RECORD_BYTES, timeoutMs: TIMEOUT_MS };
    await using client = connect(lab.addresses.join(","), options);
    const { next } = await client.offsets({ consistency: "linearizable" });
    if (next < acknowledgedEnd) journal.violate("S1", `the large record ${next} was lost`);
    await client.produce({ value: valueAt(next) }, { expectedOffset: next });
    acknowledgedEnd = next + 1;
    journal.count(APPENDED);
  };
  return {
    // The pauses double, so the count grows only with the logarithm of the time.
    needs: { [APPENDED]: (minutes) => Math.max(0, Math.floor(Math.log2(minutes)) - 1) },
    async run() {
      await waitUnless(FIRST_PAUSE_MS, signal);
      while (!signal.aborted) {
        await append().catch(() => undefined);
        await waitUnless(FIRST_PAUSE_MS * 2 ** acknowledgedEnd, signal);
      }
    },
    async judge() {
      await using client = lab.client();
      let end = 0;
      for await (const { value } of client.topic(TOPIC).records({ consistency: "linearizable" })) {
        if (value === null || !valueAt(end).equals(value)) {
          journal.violate("S1", `the large record ${end} has changed`);
        }
        end += 1;
      }
      if (end < acknowledgedEnd) journal.violate("S1", `the large record ${end} was lost`);
    },
  };
}
