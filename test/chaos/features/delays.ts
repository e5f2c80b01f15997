/**
 * Delayed records, each sent with a `dedupeId` until it is acknowledged, and then once more.
 *
 * - Q1: each is released once, and not early by the leader's clock.
 * - Q2: none is released after its cancellation.
 * - Q3: the repetition is a duplicate, with the first id.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { below, chance, limits, ProglogError } from "../../../src/base/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const RECORDS_PER_TOPIC = 24;
const SPREAD_MS = 3_000;
const PAUSE_MS = 250;
/** After the faults. */
const PATIENCE_MS = 60_000;
const RELEASED = "released delayed records";
const FRESH = { consistency: "linearizable" } as const;

interface Reminder {
  readonly at: number;
  /** The end of the topic after the cancellation. */
  readonly cancelledAt?: number;
}

export function delays(scene: Scene): Part {
  return { run: () => run(scene) };
}

/** Each topic is deleted after its records, because its markers would keep all later segments. */
async function run(scene: Scene): Promise<void> {
  const { lab, signal } = scene;
  await using client = lab.client();
  for (let number = 0; number === 0 || !signal.aborted; number++) {
    const name = `reminders-${number}`;
    await persist(scene, () => client.createTopic(name, { partitions: 1, ifMissing: true }));
    await checkTopic(scene, client, name);
    await persist(scene, () =>
      client.deleteTopic(name).catch((caught: unknown) => {
        if (ProglogError.from(caught).code !== "UNKNOWN_LOG") throw caught;
      }),
    );
  }
}

async function checkTopic(scene: Scene, client: Client, name: string): Promise<void> {
  const { journal } = scene;
  const random = scene.random();
  const topic = client.topic(name, { partition: 0 });
  const remind = async (value: string): Promise<Reminder> => {
    await waitUnless(below(random, SPREAD_MS), scene.signal);
    const at = Date.now() + below(random, SPREAD_MS);
    // Longer than any jump of a clock.
    const options = { at, dedupeId: value, dedupeMs: limits.dedupeMsMax };
    const { id } = await persist(scene, () => topic.produce({ value }, options));
    await waitUnless(below(random, SPREAD_MS), scene.signal);
    const again = await persist(scene, () => topic.produce({ value }, options));
    if (!again.duplicate || again.id !== id)
      journal.violate("Q3", `${name}: ${value} was accepted twice`);
    if (chance(random, 0.7)) return { at };
    await persist(scene, () => topic.cancel(id));
    return { at, cancelledAt: (await persist(scene, () => topic.offsets(FRESH))).next };
  };
  const reminders = await Promise.all(
    Array.from({ length: RECORDS_PER_TOPIC }, (_, at) => remind(String(at))),
  );
  const records = await persist(scene, async () => {
    const found = [];
    const { count } = await client.delayed(name);
    for await (const record of topic.records(FRESH)) found.push(record);
    const values = new Set(found.map((record) => Number(record.text())));
    const isMissing = reminders.some(
      ({ cancelledAt }, at) => cancelledAt === undefined && !values.has(at),
    );
    if (count > 0 || isMissing)
      throw new ProglogError("UNAVAILABLE", `Q1: ${name} lacks records, and ${count} are pending`);
    if (values.size < found.length) journal.violate("Q1", `${name} has a record twice`);
    return found;
  });
  for (const record of records) {
    const { at, cancelledAt = Infinity } = reminders[Number(record.text())] as Reminder;
    if (record.timestampMs < at) journal.violate("Q1", `${name}: ${record.text()} came early`);
    if (record.offset >= cancelledAt)
      journal.violate("Q2", `${name}: ${record.text()} came after its cancellation`);
    journal.count(RELEASED);
  }
}

/** Repeats a call during the faults, and for a limited time after them. */
async function persist<T>(scene: Scene, call: () => Promise<T>): Promise<T> {
  for (let endMs = Infinity; ;) {
    try {
      return await call();
    } catch (caught) {
      if (scene.signal.aborted) endMs = Math.min(endMs, performance.now() + PATIENCE_MS);
      if (!(caught instanceof ProglogError) || performance.now() > endMs) throw caught;
      await sleep(PAUSE_MS);
    }
  }
}
