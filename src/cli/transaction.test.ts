import assert from "node:assert/strict";
import { test } from "node:test";
import { RawProducer, TOPIC } from "../../test/kafka/raw-producer.ts";
import { ODD_NAME } from "../../test/support/consumer-groups.ts";
import { KafkaClient } from "../../test/support/kafka-client.ts";
import { runCli } from "../../test/support/server.ts";
import { connect } from "#clients/browser";
import { startTestServer } from "#clients/test-server";

test("an operator finds the transaction that holds readers back, and aborts it", async () => {
  await using server = await startTestServer({ topics: [TOPIC, "other"] });
  using client = await KafkaClient.open(server.kafka);
  const run = (...args: string[]) => runCli(["transaction", ...args, "--address", server.address]);
  const page = connect(server.httpUrl);
  assert.equal((await run("list")).stdout, "there are no open transactions\n");
  const topic = server.client().topic(TOPIC);
  await topic.produce({ value: "before" });
  for (const id of ["transfer", ODD_NAME]) await (await RawProducer.start(client, id)).send("open");
  const { offset } = await topic.produce({ value: "behind" });

  const { stdout } = await run("list", "--topic", TOPIC);
  assert.match(stdout, new RegExp(`^transactional id .*\ntransfer .* ${TOPIC}/0 at 1\n.* at 2\n$`));
  assert.ok(!stdout.includes("\u001b"));
  assert.match((await run("list", "--topic", "other")).stdout, /^there are no open .* in other/);
  const missing = await run("list", "--topic", "missing");
  assert.notEqual(missing.code, 0);
  assert.match(missing.stderr, /there is no topic "missing"/);
  const { transactions, total } = await page.openTransactions({ limit: 1 });
  const [oldest] = transactions;
  assert.deepEqual([transactions.length, total, oldest?.transactionalId], [1, 2, "transfer"]);
  const metrics = async () => (await fetch(`${server.httpUrl}/metrics`)).text();
  assert.match(await metrics(), /^proglog_transactions_open 2$/m);

  const index = oldest?.firstIndex ?? 0;
  const missed = await run("abort", "transfer", "--first-index", String(index + 1));
  assert.notEqual(missed.code, 0);
  assert.match(missed.stderr, /transfer has no open transaction with first index/);
  const done = await run("abort", "transfer", "--first-index", String(index));
  assert.equal(done.stdout, "aborted the open transaction for transfer\n");
  const body = JSON.stringify({ transactional_id: ODD_NAME });
  for (const aborted of [true, false]) {
    const answer = await fetch(`${server.httpUrl}/v1/transactions/abort`, { method: "POST", body });
    assert.deepEqual(await answer.json(), { aborted });
  }
  assert.equal((await topic.read(offset)).offset, offset);
  assert.match(await metrics(), /^proglog_transactions_ended_total\{outcome="abort"\} 2$/m);
});
