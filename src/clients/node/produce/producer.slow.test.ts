import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type ErrorCode, ProglogError, seededRandom } from "#base";
import { type Client, connect, type ConnectOptions, type Producer, type Sent } from "../index.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { FakeLogServer, type IncomingBatch } from "../testing/fake-log-server.ts";
import { useSteadyTime } from "../testing/steady-time.ts";

const FAST = { attemptsMax: 5, delayMsMin: 1, delayMsMax: 10 };
const bytes = (text: string): Buffer => Buffer.from(text);
const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i));

/**
 * Runs a server and a client, closes both after the test, and checks that no stream is left open.
 */
async function withServer(
  run: (server: FakeLogServer, client: Client) => Promise<void>,
  options: ConnectOptions = {},
): Promise<void> {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address, { retry: FAST, ...options });
  await run(server, client);
}

function refused(code: ErrorCode): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof ProglogError, String(error));
    assert.equal(error.code, code, error.message);
    return true;
  };
}

/** Holds back the responses to batches until the test releases them. */
function hold(server: FakeLogServer): {
  batches: IncomingBatch[];
  arrived: (count: number) => Promise<void>;
} {
  const batches: IncomingBatch[] = [];
  let check = (): void => undefined;
  server.onBatch = (batch) => {
    batches.push(batch);
    check();
  };
  const arrived = (count: number): Promise<void> =>
    new Promise((resolve) => {
      check = () => {
        if (batches.length >= count) resolve();
      };
      check();
    });
  return { batches, arrived };
}

function letGo(batches: readonly IncomingBatch[]): void {
  for (const batch of batches) {
    batch.append();
    batch.respond();
  }
}

test("records are appended in the order of send, and each ack has its offset", () =>
  withServer(async (server, client) => {
    server.add("before");
    const values = numbers(5000);
    await using producer = client.producer({ batchBytesMax: 4096 });
    const sent: Sent[] = [];
    for (const value of values) sent.push(await producer.send({ value: bytes(value) }));
    const acks = await Promise.all(sent.map(({ ack }) => ack));
    assert.deepEqual(server.values, ["before", ...values]);
    assert.deepEqual(
      acks,
      values.map((_, i) => ({ offset: i + 1, term: 7, duplicate: false })),
    );
    assert.ok(server.batches.length < 50, "records are packed");
    assert.equal(server.calls.get("ProduceBatches"), 1);
  }));

test("records sent in one turn of the event loop share a batch with a stamp", () =>
  withServer(async (server, client) => {
    const headers: IncomingBatch["header"][] = [];
    server.onBatch = (batch) => {
      headers.push(batch.header);
      letGo([batch]);
    };
    await using producer = client.producer();
    const turn = numbers(10).map((value) => producer.send({ value: bytes(value) }));
    await Promise.all(turn);
    await producer.flush();
    await producer.send({ value: null, key: bytes("k"), headers: [{ key: "h", value: null }] });
    await producer.flush();
    assert.deepEqual(
      headers.map(({ recordCount, producerId, producerEpoch, baseSequence }) => {
        return [recordCount, producerId, producerEpoch, baseSequence];
      }),
      [
        [10, 2 ** 40, 3, 0],
        [1, 2 ** 40, 3, 10],
      ],
    );
  }));

test("a batch waits for more records for lingerMs", () =>
  withServer(async (server, client) => {
    const { batches, arrived } = hold(server);
    await using producer = client.producer({ lingerMs: 60_000 });
    await producer.send({ value: bytes("0") });
    await new Promise((resolve) => setImmediate(resolve));
    await producer.send({ value: bytes("1") });
    const flushed = producer.flush();
    await arrived(1);
    assert.equal(batches[0]?.header.recordCount, 2);
    letGo(batches);
    await flushed;
  }));

test("at most five batches are in flight, and a full buffer delays send", () =>
  withServer(async (server, client) => {
    const { batches, arrived } = hold(server);
    const producer = client.producer({ batchBytesMax: 300, bufferBytesMax: 3000 });
    let accepted = 0;
    const sending = (async () => {
      for (const value of numbers(100)) {
        await producer.send({ value: Buffer.alloc(100, value) });
        accepted += 1;
      }
    })();
    await arrived(baseLimits.producerBatchesMax);
    await new Promise((resolve) => setImmediate(resolve));
    const acceptedBefore = accepted;
    assert.ok(acceptedBefore > 10 && acceptedBefore < 30, `${acceptedBefore} of 3000 bytes`);
    assert.equal(batches.length, baseLimits.producerBatchesMax, "the sixth waits for an answer");
    letGo(batches.splice(0, 1));
    await arrived(baseLimits.producerBatchesMax);
    server.onBatch = (batch) => letGo([batch]);
    letGo(batches);
    await sending;
    await producer.close();
    assert.equal(server.next, 100);
  }));

test("a waiting send can be aborted, and the number of waiting calls is limited", () =>
  withServer(async (server, client) => {
    const { batches, arrived } = hold(server);
    const producer = client.producer({ bufferBytesMax: 200 });
    await producer.send({ value: Buffer.alloc(120) });
    await arrived(1);
    const abort = new AbortController();
    const given = producer.send({ value: bytes("given up") }, { signal: abort.signal });
    const kept = producer.send({ value: bytes("kept") });
    assert.equal(producer.trySend({ value: bytes("no room") }), undefined);
    abort.abort();
    await assert.rejects(given, refused("CANCELLED"));
    await assert.rejects(
      producer.send({ value: bytes("too late") }, { signal: abort.signal }),
      refused("CANCELLED"),
    );
    await assert.rejects(
      producer.send({ value: Buffer.alloc(baseLimits.recordBytesMax + 1) }),
      refused("RECORD_TOO_LARGE"),
    );
    const crowd = Array.from({ length: limits.producerWaitingMax - 1 }, () =>
      producer.send({ value: bytes("crowd") }),
    );
    await assert.rejects(
      producer.send({ value: bytes("one too many") }),
      refused("RESOURCE_EXHAUSTED"),
    );
    server.onBatch = (batch) => letGo([batch]);
    letGo(batches);
    await kept;
    await Promise.all(crowd);
    await producer.close();
    assert.equal(server.next, 1 + limits.producerWaitingMax);
    assert.equal(server.values[1], "kept");
  }));

test("after a broken stream the same batches are sent again, and nothing is appended twice", () =>
  withServer(async (server, client) => {
    const random = seededRandom(7);
    // The stream breaks before the append, between the append and the response, or not at all.
    server.onBatch = (batch) => {
      const fate = random.u32() % 8;
      if (fate === 0) {
        batch.fail(new ProglogError("UNAVAILABLE", "gone before"));
        server.onBatch = skipStream(batch.stream, server.onBatch);
        return;
      }
      batch.append();
      if (fate === 1) {
        batch.fail(new ProglogError("UNAVAILABLE", "gone after"));
        server.onBatch = skipStream(batch.stream, server.onBatch);
        return;
      }
      batch.respond();
    };
    const values = numbers(3000);
    await using producer = client.producer({ batchBytesMax: 500 });
    const sent: Sent[] = [];
    for (const value of values) sent.push(await producer.send({ value: bytes(value) }));
    const acks = await Promise.all(sent.map(({ ack }) => ack));
    assert.deepEqual(server.values, values);
    assert.deepEqual(
      acks.map(({ offset }) => offset),
      values.map(Number),
    );
    assert.ok(
      acks.some(({ duplicate }) => duplicate),
      "some were appended by an earlier attempt",
    );
    assert.ok((server.calls.get("ProduceBatches") ?? 0) > 5);
  }));

/** Ignores the remaining batches of a broken stream. */
function skipStream(
  stream: number,
  then: (batch: IncomingBatch) => void,
): (batch: IncomingBatch) => void {
  return (batch) => {
    if (batch.stream !== stream) then(batch);
  };
}

test("no record is lost when a server is killed and restarted", () =>
  withServer(async (server, client) => {
    const { batches, arrived } = hold(server);
    const producer = client.producer({ batchBytesMax: 200 });
    const values = numbers(20);
    for (const value of values) await producer.send({ value: Buffer.alloc(50, value) });
    await arrived(2);
    batches[0]?.append();
    server.kill();
    server.onBatch = (batch) => letGo([batch]);
    await server.restart();
    await producer.close();
    assert.equal(server.next, 20);
    assert.deepEqual(
      server.values,
      values.map((value) => Buffer.alloc(50, value).toString()),
    );
  }));

test("a producer that was idle for long survives a broken stream like any other", (t) =>
  withServer(async (server, client) => {
    useSteadyTime(t);
    let last: IncomingBatch | undefined;
    server.onBatch = (batch) => {
      last = batch;
      letGo([batch]);
    };
    await using producer = client.producer({ deliveryTimeoutMs: 30, lingerMs: 100 });
    await producer.send({ value: bytes("before") });
    await producer.flush();
    await new Promise((resolve) => setTimeout(resolve, 40));
    const { ack } = await producer.send({ value: bytes("after") });
    last?.fail(new ProglogError("UNAVAILABLE", "it starts again"));
    assert.equal((await ack).offset, 1);
    assert.equal(server.calls.get("ProduceBatches"), 2);
  }));

test("if a server accepts batches but never answers, the producer opens another stream", () =>
  withServer(
    async (server, client) => {
      server.onBatch = (batch) => {
        batch.append();
        if (batch.stream > 1) batch.respond();
      };
      await using producer = client.producer();
      const { ack } = await producer.send({ value: bytes("once") });
      assert.deepEqual(await ack, { offset: 0, term: 7, duplicate: true });
      assert.deepEqual(server.values, ["once"]);
    },
    { timeoutMs: 100 },
  ));

test("without idempotence, batches with an unknown outcome fail, and others are sent again", () =>
  withServer(async (server, client) => {
    server.onBatch = (batch) => {
      batch.append();
      batch.fail(new ProglogError("UNAVAILABLE", "gone after"));
    };
    const producer = client.producer({ idempotent: false });
    const lost = await producer.send({ value: bytes("lost or not") });
    await assert.rejects(lost.ack, refused("UNAVAILABLE"));
    server.onBatch = (batch) => {
      const refusal = new ProglogError("UNAVAILABLE", "not now", { notAppended: true });
      if (batch.stream < 4) batch.fail(refusal);
      else letGo([batch]);
    };
    const later = await producer.send({ value: bytes("later") });
    assert.equal((await later.ack).offset, 1);
    assert.equal(server.calls.get("ProduceBatches"), 4);
    assert.equal(server.calls.get("CreateProducer"), undefined);
    await assert.rejects(producer.flush(), refused("UNAVAILABLE"));
    await producer.flush();
    await producer.close();
    assert.deepEqual(server.values, ["lost or not", "later"]);
  }));

test("without idempotence, a producer accepts more records at once than a batch holds", () =>
  withServer(async (server, client) => {
    await using producer = client.producer({ idempotent: false, batchBytesMax: 300 });
    const sent: Sent[] = [];
    for (const value of numbers(100)) sent.push(await producer.send({ value: bytes(value) }));
    const acks = await Promise.all(sent.map(({ ack }) => ack));
    assert.deepEqual(
      acks.map(({ offset }) => offset),
      numbers(100).map(Number),
    );
    assert.deepEqual(server.values, numbers(100));
    assert.equal(server.calls.get("ProduceBatches"), 1);
  }));

test("an error that cannot be retried ends the producer, and flush throws it once", () =>
  withServer(async (server, client) => {
    server.onBatch = (batch) =>
      batch.fail(new ProglogError("PRODUCER_FENCED", "a newer one is here"));
    const producer = client.producer();
    const sent = await producer.send({ value: bytes("x") });
    void sent.ack;
    await assert.rejects(producer.flush(), refused("PRODUCER_FENCED"));
    await assert.rejects(sent.ack, refused("PRODUCER_FENCED"));
    await assert.rejects(producer.send({ value: null }), refused("PRODUCER_FENCED"));
    assert.throws(() => producer.trySend({ value: null }), refused("PRODUCER_FENCED"));
    await producer.close();
  }));

test("an answer with the wrong record count ends the producer", () =>
  withServer(async (server, client) => {
    server.onBatch = (batch) => {
      letGo([batch]);
      batch.respond();
    };
    const producer = client.producer();
    await (
      await producer.send({ value: null })
    ).ack;
    await assert.rejects(async () => {
      for (;;) await (await producer.send({ value: null })).ack;
    }, refused("INTERNAL"));
    await assert.rejects(producer.close(), refused("INTERNAL"));
  }));

test("a producer that reaches no server fails after its delivery timeout", async () => {
  const server = await FakeLogServer.start();
  server.kill();
  await using client = connect(server.address, { retry: FAST });
  const producer = client.producer({ deliveryTimeoutMs: 30, bufferBytesMax: 200 });
  const sent = await producer.send({ value: Buffer.alloc(120) });
  const waiting = producer.send({ value: Buffer.alloc(120) });
  await assert.rejects(sent.ack, refused("UNAVAILABLE"));
  await assert.rejects(waiting, refused("UNAVAILABLE"));
  await assert.rejects(producer.close(), refused("UNAVAILABLE"));
});

test("identify gets the identity before any record is sent", () =>
  withServer(async (server, client) => {
    await using producer = client.producer();
    await producer.identify();
    await producer.identify();
    assert.equal(server.calls.get("CreateProducer"), 1);
    await (
      await producer.send({ value: null })
    ).ack;
    assert.equal(server.calls.get("CreateProducer"), 1);
    const closed = client.producer();
    await closed.close();
    await assert.rejects(closed.identify(), refused("CLOSED"));
  }));

test("identify fails after the delivery timeout if no server assigns an identity", async () => {
  const server = await FakeLogServer.start();
  server.kill();
  await using client = connect(server.address, { retry: FAST });
  const producer = client.producer({ deliveryTimeoutMs: 30 });
  await assert.rejects(producer.identify(), refused("UNAVAILABLE"));
  await assert.rejects(producer.identify(), refused("UNAVAILABLE"));
  await assert.rejects(producer.close(), refused("UNAVAILABLE"));
});

test("close sends waiting records, rejects later ones, and can be aborted", () =>
  withServer(async (server, client) => {
    const first = client.producer({ bufferBytesMax: 200 });
    const sends = numbers(10).map((value) => first.send({ value: Buffer.alloc(100, value) }));
    const closing = first.close();
    await assert.rejects(first.send({ value: null }), refused("CLOSED"));
    await Promise.all(sends);
    await closing;
    assert.equal(server.next, 10);

    const { arrived } = hold(server);
    const second = client.producer();
    const sent = await second.send({ value: null });
    await arrived(1);
    await assert.rejects(second.close({ signal: AbortSignal.abort() }), refused("CANCELLED"));
    await assert.rejects(sent.ack, refused("CANCELLED"));
  }));

test("closing the client stores what its producers have buffered", (t) =>
  withServer(async (server, client) => {
    const emit = t.mock.method(process, "emitWarning", () => undefined);
    for (const options of [{ lingerMs: 60_000 }, { idempotent: false }]) {
      const producer = client.producer(options);
      await producer.send({ value: null });
      await producer.flush();
      await producer.send({ value: null });
    }
    await client.close();
    assert.deepEqual([server.next, emit.mock.callCount()], [4, 0]);
  }));

test("closing the client rejects if the server does not respond within deliveryTimeoutMs", () =>
  withServer(async (server, client) => {
    const idle = client.producer();
    const producer = client.producer({ deliveryTimeoutMs: 50 });
    await producer.identify();
    await server[Symbol.asyncDispose]();
    const sent = await producer.send({ value: null });
    await assert.rejects(client.close(), { code: "UNAVAILABLE", message: /records may be lost/ });
    await assert.rejects(sent.ack, refused("UNAVAILABLE"));
    await assert.rejects(idle.send({ value: null }), refused("CLOSED"));
    await client.close();
  }));

test("invalid sizes are rejected", () =>
  withServer((_, client) => {
    assert.throws(() => client.producer({ batchBytesMax: 0 }), refused("INVALID_ARGUMENT"));
    assert.throws(() => client.producer({ bufferBytesMax: -1 }), refused("INVALID_ARGUMENT"));
    const batchBytesMax = baseLimits.batchBytesMax + 1;
    assert.throws(() => client.producer({ batchBytesMax }), refused("INVALID_ARGUMENT"));
    return Promise.resolve();
  }));

describe("the outcome of each record after a failure", () => {
  const outcomes = async (sents: readonly Sent[]): Promise<(boolean | "acknowledged")[]> => {
    const settled = await Promise.allSettled(sents.map(({ ack }) => ack));
    return settled.map((one) =>
      one.status === "fulfilled" ? "acknowledged" : (one.reason as ProglogError).notAppended,
    );
  };

  /** Sends each record in a batch of its own. */
  async function sendEach(producer: Producer, count: number): Promise<Sent[]> {
    const sents: Sent[] = [];
    for (let i = 0; i < count; i++) {
      sents.push(await producer.send({ value: Buffer.alloc(200) }));
    }
    return sents;
  }

  test("rejected and unsent records are not appended; answered ones are", () =>
    withServer(async (server, client) => {
      const { batches, arrived } = hold(server);
      const producer = client.producer({ batchBytesMax: 250 });
      const sents = await sendEach(producer, 8);
      await arrived(5);
      letGo(batches.slice(0, 1));
      await sents[0]?.ack;
      batches[1]?.fail(new ProglogError("PRODUCER_FENCED", "a newer one", { notAppended: true }));
      assert.deepEqual(await outcomes(sents), ["acknowledged", ...Array<boolean>(7).fill(true)]);
      const told = { code: "PRODUCER_FENCED", notAppended: true };
      await assert.rejects(producer.send({ value: null }), told);
      await assert.rejects(producer.close(), told);
    }));

  test("records of a broken stream are unknown, whatever a later server says", () =>
    withServer(async (server, client) => {
      const { batches, arrived } = hold(server);
      const producer = client.producer({ batchBytesMax: 250 });
      const sents = await sendEach(producer, 8);
      await arrived(5);
      server.onBatch = (batch) => {
        batch.fail(new ProglogError("PRODUCER_FENCED", "a newer one", { notAppended: true }));
      };
      batches[0]?.append();
      batches[0]?.fail(new ProglogError("UNAVAILABLE", "gone"));
      assert.deepEqual(await outcomes(sents), [
        false,
        false,
        false,
        false,
        false,
        true,
        true,
        true,
      ]);
      await assert.rejects(producer.close(), { code: "PRODUCER_FENCED", notAppended: false });
      await assert.rejects(producer.send({ value: null }), { notAppended: true });
    }));

  test("if no server is reachable, nothing was sent", async () => {
    const server = await FakeLogServer.start();
    server.kill();
    await using client = connect(server.address, { retry: FAST });
    const producer = client.producer({ idempotent: false, deliveryTimeoutMs: 50 });
    const sents = await sendEach(producer, 2);
    assert.deepEqual(await outcomes(sents), [true, true]);
    await assert.rejects(producer.close(), { code: "UNAVAILABLE", notAppended: true });
  });

  test("an abort while a server never commits leaves the outcome unknown", () =>
    withServer(async (server, client) => {
      const { arrived } = hold(server);
      const producer = client.producer({ batchBytesMax: 250 });
      const sents = await sendEach(producer, 7);
      await arrived(5);
      const unknown = { code: "CANCELLED", notAppended: false };
      await assert.rejects(producer.close({ signal: AbortSignal.abort() }), unknown);
      assert.deepEqual(await outcomes(sents), [false, false, false, false, false, true, true]);
    }));

  test("an abort before anything was sent is reported as not appended", () =>
    withServer(async (_, client) => {
      const producer = client.producer({ lingerMs: 60_000 });
      const sents = await sendEach(producer, 2);
      const known = { code: "CANCELLED", notAppended: true };
      await assert.rejects(producer.close({ signal: AbortSignal.abort() }), known);
      assert.deepEqual(await outcomes(sents), [true, true]);
    }));
});
