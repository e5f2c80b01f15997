import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { judge } from "../../chaos/judge.ts";
import { History, textOf } from "../../chaos/load/history.ts";
import type { Figures } from "../../prove/proof.ts";
import { Acks } from "../support/acks.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const LOOPS = 64;
/** Uneven pauses keep several batches in flight. */
const PAUSE_MS_MAX = 200;

/** Throws if a call of a default client fails, or if a record is not stored exactly once. */
export async function produceThroughFailovers(
  folder: string,
  { kills, freezes }: { readonly kills: number; readonly freezes: number },
): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({ folder });
  await using client = connect(cluster.addresses.join(","));
  await client.createTopic("orders");
  const history = new History(undefined, { topic: "orders", partition: 0 });
  const orders = history.on(client);
  const acks = new Acks();
  const over = new AbortController();
  let duplicates = 0;
  const loop = async (_: unknown, at: number): Promise<void> => {
    for (let n = 0; !over.signal.aborted; n++) {
      const begun = history.begin("plain", textOf(`idempotent-${at}`, n));
      const { offset, term, duplicate } = await orders.produce({ value: begun.value });
      history.end(begun, offset, term);
      duplicates += Number(duplicate);
      acks.take();
      await sleep(Math.random() * PAUSE_MS_MAX);
    }
  };
  const running = Promise.all(Array.from({ length: LOOPS }, loop));
  // `progress` reports a failure. An unhandled one would leave the servers running.
  running.catch(() => undefined);
  const progress = (): Promise<unknown> => Promise.race([acks.more(LOOPS + 1), running]);
  try {
    for (let fault = 0; fault < kills + freezes; fault++) {
      await cluster.untilVoters(cluster.count);
      await progress();
      const at = await cluster.leader();
      if (fault < freezes) {
        cluster.server(at).signal("SIGSTOP");
        await progress().finally(() => cluster.server(at).signal("SIGCONT"));
      } else {
        await cluster.end(at, "SIGKILL");
        await progress();
        await cluster.run(at);
      }
    }
  } finally {
    over.abort();
    await running;
  }
  let records = 0;
  for await (const record of orders.records({ consistency: "linearizable" })) {
    history.saw(record.offset, record.text());
    records += 1;
  }
  assert.deepEqual(judge(history, undefined), []);
  assert.equal(records, history.journal.acknowledged);
  return { kills, freezes, records, duplicates };
}
