/** Workers in processes of their own handle `payments`, with outputs and dead letters. `consumers/judge.ts` has the rules. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ClusterClient } from "../../../src/clients/node/index.ts";
import { until } from "../../system/kafka/tools/until.ts";
import { Controls } from "../consumers/controls.ts";
import { judge, judgeBatches } from "../consumers/judge.ts";
import type { Output } from "../consumers/judge.ts";
import { readNotes } from "../consumers/notes.ts";
import type { Numbered } from "../consumers/notes.ts";
import { Workers } from "../consumers/workers.ts";
import { PAYMENTS, TRANSACTION_TIMEOUT_MS } from "../load/ledger.ts";
import { createTopic } from "../load/operators.ts";
import { Tail } from "../load/tail.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const GROUP = "billing";
const OUTPUTS = "invoices";
const BATCHES = "receipts";
const DEAD_LETTERS = `${PAYMENTS}.${GROUP}.dead`;
const OUTPUT_PARTITIONS = 2;
const OPTIONS = { leaseMs: 2_000, attempts: 3, backoff: { delayMsMin: 50, delayMsMax: 500 } };
const LOOK_MS = 1_000;
/** An open transaction holds the workers up. */
const OUTPUT = {
  name: "an output of a consumer",
  timeoutsMs: OPTIONS.leaseMs + TRANSACTION_TIMEOUT_MS,
};

export async function consumers(scene: Scene): Promise<Part> {
  const { lab, journal, waits, signal } = scene;
  const { ledger } = scene.histories;
  await createTopic(lab, OUTPUTS, OUTPUT_PARTITIONS);
  await createTopic(lab, DEAD_LETTERS, 1);
  await createTopic(lab, BATCHES, 1);
  const receipts: Numbered[] = [];
  const outputs: Output[] = [];
  const deadLetters: Numbered[] = [];
  const controls = new Controls(scene, GROUP, () => deadLetters.length);
  const tails = [
    new Tail(scene, OUTPUTS, OUTPUT_PARTITIONS, (record) => {
      const output = record.json<Output | { readonly letter: number }>();
      if ("letter" in output) controls.returned(output.letter);
      else journal.highest("outputs", outputs.push(output));
    }),
    new Tail(scene, BATCHES, 1, (record) => {
      receipts.push(record.json<Numbered>());
      journal.count("outputs of batches", 1);
    }),
    new Tail(scene, DEAD_LETTERS, 1, (record) =>
      journal.highest("dead letters", deadLetters.push(record.json<Numbered>())),
    ),
  ];
  const notesFile = join(lab.folder, "notes.jsonl");
  writeFileSync(notesFile, "");
  const settings = { notesFile, topic: PAYMENTS, group: GROUP, outputs: OUTPUTS, options: OPTIONS };
  const workers = new Workers(lab, { ...settings, batches: BATCHES });
  const needed = ledger.addReader(GROUP);
  const neededByBatches = ledger.addReader(BATCHES);
  return {
    faults: [...workers.faults, controls.fault],
    needs: {
      outputs: perMinute(50),
      "outputs of batches": perMinute(50, { atLeast: 0 }),
      "dead letters": perMinute(1),
      "redriven letters": perMinute(0.5, { atLeast: 0 }),
    },
    run: () =>
      Promise.all([
        ...tails.map((tail) => tail.run()),
        controls.run(),
        watchOffsets(scene, GROUP, needed),
        watchOffsets(scene, BATCHES, neededByBatches),
        waits.watchProgress(OUTPUT, "all workers wait", () => outputs.length, signal),
      ]),
    async judge() {
      await using operator = lab.operator();
      await until("the workers finish all records", () => isIdle(operator, GROUP));
      await until("the workers finish all batches", () => isIdle(operator, BATCHES));
      await workers.stop();
      for (const tail of tails) await tail.finish();
      controls.judge();
      const notes = readNotes(notesFile);
      for (const note of notes) {
        if (note.kind === "start") ledger.sawTransaction(note.worker, note.key);
      }
      const { attempts } = OPTIONS;
      const acknowledged = ledger.expected();
      const { violations, repeats } = judge({
        acknowledged,
        notes,
        outputs,
        deadLetters,
        attempts,
      });
      for (const { rule, message } of [...violations, ...judgeBatches(acknowledged, receipts)]) {
        journal.violate(rule, message);
      }
      for (const message of workers.surprises) journal.violate("unexpected-error", message);
      journal.count("payments that were handled again", repeats);
    },
    close: () => workers[Symbol.asyncDispose](),
  };
}

async function isIdle(operator: ClusterClient, group: string): Promise<true | undefined> {
  const { topics } = await operator.ask("DescribeGroup", { group });
  return topics[0]?.lagRecords === 0 || undefined;
}

/** If the group reported too high an offset, unfinished records would be deleted, and found to be lost. */
async function watchOffsets({ lab, signal }: Scene, name: string, needed: number[]): Promise<void> {
  await using operator = lab.operator();
  while (!signal.aborted) {
    const group = await operator.ask("DescribeGroup", { group: name }).catch(() => undefined);
    for (const { partition, committed } of group?.partitions ?? []) {
      needed[partition] = committed ?? 0;
    }
    await waitUnless(LOOK_MS, signal);
  }
}
