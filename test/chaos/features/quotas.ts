/**
 * A client with quotas appends as fast as it may, and reads its records back. The quotas are set only once, so they
 * must survive all faults.
 *
 * - quota-exceeded: two consecutive rounds of appends are not both faster than the quotas of all servers together
 *   allow. One round may be, because a server applies no quotas while it cannot read them.
 * - quota-lost: the list of quotas contains the client's.
 */
import { ProglogError } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { createTopic } from "../load/operators.ts";
import { perMinute } from "../minimums.ts";
import type { Part, Scene } from "./feature.ts";
import { persist } from "./rounds.ts";

const TOPIC = "backfill";
const QUOTA = { clientId: "backfill", producerByteRate: 1_000, consumerByteRate: 4_000 } as const;
const RECORD_BYTES = 1_000;
const RECORDS_PER_ROUND = 30;
/** Each server grants one second of the rate at once, and delays a request only after the one that exceeded it. */
const FREE_RECORDS_PER_SERVER = 3;
const ROUNDS = "rounds of throttled appends";

const valueAt = (offset: number): string => `row ${offset} `.padEnd(RECORD_BYTES, ".");

export async function quotas(scene: Scene): Promise<Part> {
  const { lab } = scene;
  await createTopic(lab, TOPIC, 1);
  return {
    needs: { [ROUNDS]: perMinute(0.3, { atLeast: 0 }) },
    async run() {
      await using operator = lab.client();
      await persist(scene, () => operator.setQuota(QUOTA));
      await using client = connect(lab.addresses.join(","), { clientId: QUOTA.clientId });
      for (let from = 0, previousMs = Infinity; ; from += RECORDS_PER_ROUND) {
        const tookMs = await appendRound(scene, client, from);
        if (tookMs === undefined) return;
        if (Math.max(previousMs, tookMs) < roundMsMin(lab.places.length)) {
          const text = `the rounds up to offset ${from} took ${previousMs} and ${tookMs} ms`;
          scene.journal.violate("quota-exceeded", text);
        }
        previousMs = tookMs;
        await readRound(scene, client, from);
        const listed = await persist(scene, () => operator.quotas());
        if (!listed.some(({ clientId }) => clientId === QUOTA.clientId)) {
          scene.journal.violate("quota-lost", `the quotas are ${JSON.stringify(listed)}`);
        }
        await using deleter = lab.operator(TOPIC);
        await deleter.ask("DeleteBefore", { offset: from, partition: 0 }).catch(() => undefined);
      }
    },
  };
}

function roundMsMin(servers: number): number {
  const paidBytes = (RECORDS_PER_ROUND - servers * FREE_RECORDS_PER_SERVER) * RECORD_BYTES;
  return (1_000 * paidBytes) / (servers * QUOTA.producerByteRate);
}

/** Resolves with the round's duration in milliseconds, or with undefined if the run has ended first. */
async function appendRound(
  scene: Scene,
  client: Client,
  from: number,
): Promise<number | undefined> {
  const { journal, signal } = scene;
  const beganMs = performance.now();
  for (let offset = from; offset < from + RECORDS_PER_ROUND; offset++) {
    if (signal.aborted) return undefined;
    await persist(scene, () =>
      client
        .topic(TOPIC)
        .produce({ value: valueAt(offset) }, { expectedOffset: offset })
        .catch((caught: unknown) => {
          // An earlier attempt has appended it, or `readRound` reports the gap.
          if (ProglogError.from(caught).code !== "OFFSET_MISMATCH") throw caught;
        }),
    );
  }
  journal.count(ROUNDS);
  return Math.round(performance.now() - beganMs);
}

async function readRound(scene: Scene, client: Client, from: number): Promise<void> {
  const values = await persist(scene, async () => {
    const records = client.topic(TOPIC).records({ from, consistency: "linearizable" });
    const found = [];
    for await (const record of records) found.push(record.text());
    return found;
  });
  if (values.length !== RECORDS_PER_ROUND || values.some((it, at) => it !== valueAt(from + at))) {
    const rows = values.map((value) => value.split(" ")[1]).join(", ");
    scene.journal.violate("S1", `${TOPIC} has these rows from offset ${from}: ${rows}`);
  }
}
