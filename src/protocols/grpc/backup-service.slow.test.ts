import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { LogServer } from "../../../test/support/log-server.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { FEATURE_LEVEL_MAX, ProglogError } from "#base";
import { ClusterClient } from "#clients/node";
import { type BackupControl, type Caller, Gate, Meter } from "#server/service";
import type { GrpcServerOptions } from "./server.ts";

const STATE = { clusterId: "one", featureLevel: 2, firstIndex: 3, commitIndex: 2 ** 40 };
const CURSOR = { index: 3, offset: 2 ** 41, term: 7, appendedAt: 1_800_000_000_123, offsetMin: 0 };
const CHUNK_BYTES = 512 * 1024;

/** A pack has one chunk for each index. */
class Source implements BackupControl {
  state = STATE;
  readonly asked: string[] = [];
  chunksRead = 0;
  onStreamEnd = (): void => undefined;

  barrier(): Promise<typeof STATE> {
    this.asked.push("barrier");
    return Promise.resolve(this.state);
  }

  cursorAt(index: number): Promise<typeof CURSOR | undefined> {
    this.asked.push("cursor");
    return Promise.resolve(index === CURSOR.index ? CURSOR : undefined);
  }

  async *stream(fromIndex: number, lastIndex: number): AsyncGenerator<Uint8Array> {
    this.asked.push("pack");
    if (fromIndex < STATE.firstIndex) throw new ProglogError("OFFSET_OUT_OF_RANGE", "deleted");
    try {
      for (let index = fromIndex; index <= lastIndex; index++) {
        this.chunksRead += 1;
        yield await Promise.resolve(Buffer.alloc(CHUNK_BYTES, index));
      }
    } finally {
      this.onStreamEnd();
    }
  }
}

const start = async (options: Omit<GrpcServerOptions, "tails">): Promise<LogServer> =>
  LogServer.start(await ServedLog.start(), options);
const clientOf = (server: LogServer, timeoutMs = 60_000): ClusterClient =>
  new ClusterClient(`127.0.0.1:${server.port}`, { timeoutMs });

async function firstBytes(chunks: AsyncIterable<Uint8Array>): Promise<(number | undefined)[]> {
  const bytes = [];
  for await (const chunk of chunks) bytes.push(chunk[0]);
  return bytes;
}

/** Each new connection is of the subject that `who` names then. */
function gateOf(who: { subject: string; isDenied?: boolean }): { gate: Gate; recheck: () => void } {
  let recheck = (): void => undefined;
  const refusal: Caller["rejection"] = (actions) =>
    who.isDenied === true || actions.join() !== "backup"
      ? new ProglogError("PERMISSION_DENIED", "no")
      : undefined;
  const callerOf = (): Caller => ({
    ...{ subject: who.subject, peer: "", rejection: refusal, rejectionEverywhere: refusal },
    ...{ isAllowedByName: () => false, isDeniedFor: () => false, isDeniedSomewhere: () => false },
  });
  const onChange = (listener: () => void): (() => void) => {
    recheck = listener;
    return () => undefined;
  };
  const gate = new Gate({
    authorizer: { callerOf, callerAt: callerOf, isDeniedToAnyone: () => false, onChange },
  });
  return { gate, recheck: () => recheck() };
}

describe("the Backup call", () => {
  test("answers in order; after an error, a new call begins with a barrier", async () => {
    const backups = new Source();
    await using server = await start({ backups });
    await using client = clientOf(server);
    const reader = client.backupReader();
    assert.deepEqual(
      await Promise.all([reader.barrier(), firstBytes(reader.stream(3, 5)), reader.cursorAt(9)]),
      [STATE, [3, 4, 5], undefined],
    );
    await assert.rejects(firstBytes(reader.stream(1, 5)), { code: "OFFSET_OUT_OF_RANGE" });
    assert.deepEqual(await reader.cursorAt(3), CURSOR);
    assert.deepEqual(backups.asked.slice(3), ["pack", "barrier", "cursor"]);
    backups.state = { ...STATE, clusterId: "other" };
    await assert.rejects(reader.barrier(), /another cluster/);
  });

  test("a client below the log's level is rejected before it changes its backup", async () => {
    const backups = new Source();
    await using server = await start({ backups });
    await using client = clientOf(server);
    backups.state = { ...STATE, featureLevel: FEATURE_LEVEL_MAX };
    await client.backupReader().barrier();
    backups.state = { ...STATE, featureLevel: FEATURE_LEVEL_MAX + 1 };
    await assert.rejects(client.backupReader().barrier(), {
      code: "UNSUPPORTED_FORMAT",
      message: /upgrade proglog to .* on the machine that runs this command/,
    });
  });

  test("the server reads no faster than the client, and stops when that leaves", async () => {
    const backups = new Source();
    const meter = new Meter();
    await using server = await start({ backups, meter });
    await using client = clientOf(server);
    const reader = client.backupReader();
    const ended = new Promise<void>((resolve) => (backups.onStreamEnd = resolve));
    for await (const chunk of reader.stream(3, 2_000)) {
      assert.equal(chunk.length, CHUNK_BYTES);
      // Each round trip of another call gives the server time to read ahead.
      for (let still = 0, read = 0; still < 10; read = backups.chunksRead) {
        const other = client.backupReader();
        await other.cursorAt(3).catch(() => undefined);
        other.close();
        still = read === backups.chunksRead ? still + 1 : 0;
      }
      const heldBytes = meter.bytesMax - meter.free;
      assert.ok(heldBytes >= CHUNK_BYTES && heldBytes < 2 * CHUNK_BYTES, `${heldBytes} bytes`);
      break;
    }
    await ended;
    assert.ok(backups.chunksRead < 100, `${backups.chunksRead} chunks`);
    assert.deepEqual(await reader.cursorAt(3), CURSOR);
  });

  test("a subject has two of the four slots and a reserve of one, and an ended backup frees its slot", async (t) => {
    const who = { subject: "" };
    await using server = await start({ backups: new Source(), gate: gateOf(who).gate });
    const readerOf = async (subject: string) => {
      who.subject = subject;
      const client = clientOf(server);
      t.after(() => client.close());
      const reader = client.backupReader();
      await reader.barrier();
      return reader;
    };
    const first = await readerOf("a");
    const second = await readerOf("a");
    await readerOf("a");
    await assert.rejects(readerOf("a"), { code: "RESOURCE_EXHAUSTED", message: /per client/ });
    await readerOf("b");
    await readerOf("b");
    await assert.rejects(readerOf("c"), { code: "RESOURCE_EXHAUSTED", message: /at most 4/ });
    await assert.rejects(firstBytes(first.stream(1, 1)));
    await assert.rejects(readerOf("c"), /at most 4/, "the reserve is released first");
    await assert.rejects(firstBytes(second.stream(1, 1)));
    await readerOf("c");
  });

  test("it ends when its permission is revoked, and when the server stops", async () => {
    const who = { subject: "a", isDenied: false };
    const { gate, recheck } = gateOf(who);
    await using server = await start({ backups: new Source(), gate });
    await using client = clientOf(server);
    const reader = client.backupReader();
    const interrupted = async (interrupt: () => void): Promise<void> => {
      for await (const chunk of reader.stream(3, 2_000)) if (chunk[0] === 3) interrupt();
    };
    const revoke = (): void => {
      who.isDenied = true;
      recheck();
    };
    await assert.rejects(interrupted(revoke), { code: "PERMISSION_DENIED" });
    await assert.rejects(reader.barrier(), { code: "PERMISSION_DENIED" });
    who.isDenied = false;
    await assert.rejects(
      interrupted(() => void server.grpc.drain()),
      /shutting down/,
    );
  });

  test("a silent server and a signal end a request", async () => {
    const backups = new Source();
    const stop = new AbortController();
    backups.barrier = () => new Promise(() => stop.abort());
    await using server = await start({ backups });
    await using client = clientOf(server);
    await assert.rejects(client.backupReader().barrier(stop.signal), { code: "CANCELLED" });
    await using hasty = clientOf(server, 1);
    await assert.rejects(hasty.backupReader().barrier(), {
      code: "UNAVAILABLE",
      message: /did not respond within/,
    });
  });
});
