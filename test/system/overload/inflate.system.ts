/** Small batches that decompress to many gigabytes, with a client that appends at the same time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeCreateProducerResponse,
  decodeProduceBatchResponse,
  encodeCreateProducerRequest,
  encodeProduceBatchRequest,
} from "../../../src/api/codecs/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { largeWhenInflated, withStamp } from "../../support/compressed.ts";
import { bytes, collect, LogClient } from "../../support/log-server.ts";
import { makeFolder } from "../../support/program.ts";
import { ClusterProcesses } from "../support/cluster.ts";

/** Six megabytes in total as sent. */
const BATCHES = 375;
const RECORDS = 15;

test(`${BATCHES} small batches that decompress to 16 MiB each are appended, without an election`, async (t) => {
  await using cluster = await ClusterProcesses.start({ folder: makeFolder(t) });
  const at = await cluster.leader();
  await using client = connect(cluster.addresses.join(","));
  await client.produce({ value: bytes("first") });
  const { term } = await client.servers();

  const flooding = new LogClient(cluster.addresses[at] ?? "");
  t.after(() => flooding.close());
  const producer = decodeCreateProducerResponse(
    await flooding.unary("CreateProducer", encodeCreateProducerRequest({ name: "", log: "" })),
  );
  const stream = flooding.bidirectional("ProduceBatches");
  const flooded = collect(stream);
  const unstamped = largeWhenInflated();
  // As fast as the stream accepts them: the server reads only as fast as it can check them.
  for (let sent = 0; sent < BATCHES; sent++) {
    const batch = withStamp(unstamped, { ...producer, sequence: RECORDS * sent });
    stream.write(encodeProduceBatchRequest({ batch, log: "", expectedOffset: undefined }));
  }
  stream.end();

  const over = new AbortController();
  void flooded.then(() => over.abort());
  const latenciesMs: number[] = [];
  while (!over.signal.aborted || latenciesMs.length < 100) {
    const startedAt = performance.now();
    await client.produce({ value: bytes("beside it") });
    latenciesMs.push(performance.now() - startedAt);
  }
  latenciesMs.sort((a, b) => a - b);
  const { messages, error } = await flooded;
  t.diagnostic(
    `${latenciesMs.length} appends during ${messages.length} batches, ` +
      `${latenciesMs[latenciesMs.length >> 1]?.toFixed(1)} ms median, ` +
      `${latenciesMs.at(-1)?.toFixed(1)} ms at most`,
  );

  assert.equal(error, undefined);
  assert.equal((await client.servers()).term, term, "there was no election");
  assert.equal(await cluster.leader(), at);
  assert.equal(messages.length, BATCHES);
  let nextOffset = 0;
  for (const message of messages) {
    const { baseOffset, recordCount, duplicate } = decodeProduceBatchResponse(message);
    assert.deepEqual([recordCount, duplicate], [RECORDS, false]);
    assert.ok(baseOffset >= nextOffset, "offsets are in order");
    nextOffset = baseOffset + recordCount;
  }
});
