import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import fc from "fast-check";
import { watchFreedBuffers } from "../../../../test/support/freed-buffers.ts";
import { putU32, silentObserver } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { logWire, recordsEntry } from "../testing/peer-messages.ts";
import { CLUSTER_ID, ManualClock, PeerServer, roundsOf, until } from "../testing/peer-server.ts";
import type { PeerServerOptions } from "../testing/peer-server.ts";
import { PeerFrameReader, RAFT_MAGIC } from "./frame.ts";
import type { Frame } from "./frame.ts";
import { decodeHelloResponse, encodeHello } from "./hello.ts";
import type { Hello, HelloResponse, PeerIdentity } from "./hello.ts";
import { pingFrame, RaftCodec } from "./raft-codec.ts";

const codec = new RaftCodec(logWire);

/** The tested server. */
async function listening(
  t: TestContext,
  own: Partial<PeerServerOptions> = {},
): Promise<PeerServer> {
  const server = new PeerServer(new Map(), { name: "two", replicaId: 2, ...own });
  // Also if the test fails, because open connections would keep the process running.
  t.after(() => server.close());
  return server.listen();
}

/** A connection controlled by the test. */
function dial(server: PeerServer): Socket {
  const socket = connect(server.mux.address.port, "127.0.0.1");
  socket.on("error", () => undefined);
  return socket;
}

function write(socket: Socket, frame: Frame): void {
  for (const part of frame.parts) socket.write(part);
}

/** Resolves when the connection is closed, for any reason. */
function closed(socket: Socket): Promise<void> {
  return new Promise((resolve) => socket.resume().once("close", () => resolve()));
}

const one: PeerIdentity = {
  clusterName: "proglog",
  clusterId: CLUSTER_ID,
  name: "one",
  replicaId: 1,
  featureLevelMax: 1,
  damaged: false,
  committedIndex: 0,
};
const hello: Hello = {
  protocolMin: 1,
  protocolMax: 1,
  channel: "data",
  from: one,
  to: { name: "two", replicaId: 2 },
  log: "default",
};

async function answerTo(socket: Socket): Promise<HelloResponse> {
  const reader = new PeerFrameReader(baseLimits.peerHelloBytesMax);
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    for (const body of reader.read(chunk as Buffer)) return decodeHelloResponse(body);
  }
  return assert.fail("the connection closed without a response");
}

async function greeted(server: PeerServer, value: Hello): Promise<Socket> {
  const socket = dial(server);
  write(socket, encodeHello(value));
  assert.equal((await answerTo(socket)).kind, "welcome");
  return socket;
}

function heartbeat(readRound: number): Frame {
  const ends = { from: 1, to: 2 };
  const message = { kind: "heartbeat", ...ends, term: 1, commit: 0, readRound } as const;
  return codec.encode({
    kind: "raft",
    log: "default",
    ...ends,
    message,
    freeBytes: 0,
  });
}

function fetched(bytes: number): Frame {
  const entries = [recordsEntry(1, bytes)];
  return codec.encode({
    kind: "fetchedEntries",
    log: "default",
    from: 1,
    to: 2,
    request: 1,
    entries,
  });
}

describe("handshakes", () => {
  type Case = readonly [
    refusal: string,
    title: string,
    own: Partial<PeerServerOptions>,
    said: Partial<Hello>,
  ];
  const cases: readonly Case[] = [
    ["protocol", "a server with only newer versions", {}, { protocolMin: 2, protocolMax: 3 }],
    ["protocol", "a server with only older versions", {}, { protocolMin: 0, protocolMax: 0 }],
    ["clusterName", "another cluster name", {}, { from: { ...one, clusterName: "other" } }],
    [
      "clusterName",
      "another cluster name, without an id",
      {},
      { from: { ...one, clusterName: "other", clusterId: "" } },
    ],
    ["clusterId", "another cluster id", {}, { from: { ...one, clusterId: "f".repeat(32) } }],
    [
      "recipient",
      "a server that looks for another server",
      {},
      { to: { name: "three", replicaId: 2 } },
    ],
    [
      "replica",
      "a server that looks for an earlier replica with this name",
      {},
      { to: { name: "two", replicaId: 3 } },
    ],
    [
      "identity",
      "a certificate with another name",
      { identify: () => ({ kind: "peer", name: "three" }) },
      {},
    ],
    [
      "identity",
      "a server with the replica id of another member",
      {
        members: () => [{ name: "three", replicaId: 1 }],
        identify: () => ({ kind: "peer", name: "one" }),
      },
      {},
    ],
    ["identity", "this replica itself", {}, { from: { ...one, replicaId: 2 } }],
    ["identity", "a server without a replica id", {}, { from: { ...one, replicaId: 0 } }],
    ["identity", "an invalid server name", {}, { from: { ...one, name: "a.b" } }],
    ["log", "another log", {}, { log: "another" }],
    [
      "removed",
      "a removed server",
      { rejects: () => ({ rejection: "removed", text: "this server was removed" }) },
      {},
    ],
  ];
  for (const [refusal, title, own, said] of cases) {
    test(`refused: ${title} (${refusal})`, async (t) => {
      const server = await listening(t, own);
      const socket = dial(server);
      write(socket, encodeHello({ ...hello, ...said }));
      const answer = await answerTo(socket);
      assert.ok(answer.kind === "refused", "welcome");
      assert.equal(answer.rejection, refusal);
      assert.notEqual(answer.text, "");
      write(socket, heartbeat(1));
      await closed(socket);
      assert.deepEqual([server.received.length, server.hellos.length], [0, 0]);
      await server.close();
    });
  }

  test("the highest common version is used, and an unknown replica id is accepted", async (t) => {
    const server = await listening(t);
    const socket = dial(server);
    write(socket, encodeHello({ ...hello, protocolMax: 9, to: { name: "two", replicaId: 0 } }));
    const answer = await answerTo(socket);
    assert.ok(answer.kind === "welcome");
    assert.deepEqual([answer.protocol, answer.from], [1, server.identity]);
    socket.destroy();
    await server.close();
  });

  test("a member may have a new replica id, and an unknown one may belong to a new member", async (t) => {
    const server = await listening(t, { members: () => [{ name: "one", replicaId: 7 }] });
    for (const name of ["one", "three"]) {
      const socket = await greeted(server, { ...hello, from: { ...one, name } });
      socket.destroy();
    }
  });

  test("a connection ends when its replica id becomes that of another member", async (t) => {
    const members = [{ name: "two", replicaId: 2 }];
    const server = await listening(t, { members: () => members });
    const socket = await greeted(server, hello);
    const other = await greeted(server, {
      ...hello,
      from: { ...one, name: "three", replicaId: 3 },
    });
    members.push({ name: "three", replicaId: 3 });
    server.listener.membersChanged();
    assert.deepEqual([server.listener.connections, socket.destroyed], [2, false]);
    members.push({ name: "four", replicaId: 1 });
    server.listener.membersChanged();
    await closed(socket);
    write(other, fetched(1));
    await until(() => server.received.length === 1);
    other.destroy();
  });

  test("the certificate is checked before any data is read", async (t) => {
    const server = await listening(t, {
      identify: (socket) => {
        assert.equal(socket.bytesWritten, 0);
        return { kind: "refused", reason: "a client" };
      },
    });
    const socket = dial(server);
    write(socket, encodeHello(hello));
    let answered = 0;
    socket.on("data", (chunk) => (answered += chunk.length));
    await closed(socket);
    assert.deepEqual([answered, server.received.length, server.listener.connections], [0, 0, 0]);
    await server.close();
  });

  test("a server without a cluster may send calls, but no other messages", async (t) => {
    const from = { ...one, clusterId: "" };
    const server = await listening(t);
    const asking = await greeted(server, { ...hello, from });
    const question = { log: "default", from: 1, to: 2, call: 4, method: 1, payload: Buffer.of(1) };
    write(asking, codec.encode({ kind: "call", ...question }));
    await until(() => server.received.length === 1);
    write(asking, fetched(1));
    await closed(asking);
    assert.equal(server.received.length, 1);
    await server.close();
  });

  test("a server without a cluster accepts all messages from its first leader", async (t) => {
    const server = await listening(t, { identity: { clusterId: "" } });
    const socket = await greeted(server, hello);
    write(socket, fetched(1));
    await until(() => server.received.length === 1);
    assert.equal(server.hellos[0]?.from.clusterId, CLUSTER_ID);
    socket.destroy();
    await server.close();
  });

  test("a silent data connection is reported only if the control connection was not silent", async (t) => {
    const clock = new ManualClock();
    const server = await listening(t, { clock });
    const control = await greeted(server, { ...hello, channel: "control" });
    const replaceAfterSilence = async (isControlAlive: boolean): Promise<number> => {
      const data = await greeted(server, hello);
      clock.advance(limits.peerHungMs);
      if (isControlAlive) {
        write(control, pingFrame("ping"));
        await once(control, "readable");
      }
      data.destroy();
      await until(() => server.listener.connections === 1);
      return server.hung.length;
    };
    assert.equal(await replaceAfterSilence(false), 0);
    assert.equal(await replaceAfterSilence(true), 1);
  });

  test("a repeated refusal is logged once in ten minutes, with the server's name", async (t) => {
    const lines: unknown[][] = [];
    const observer = { ...silentObserver, log: (...line: unknown[]) => void lines.push(line) };
    const clock = new ManualClock();
    const server = await listening(t, { observer, clock });
    const stranger = { ...hello, from: { ...one, clusterName: "other" } };
    const refusedAfter = async (ms: number, said = stranger): Promise<unknown[]> => {
      clock.advance(ms);
      const socket = dial(server);
      write(socket, encodeHello(said));
      await answerTo(socket);
      socket.destroy();
      return lines.filter(([level]) => level === "warn");
    };
    const reason = "clusterName: this server belongs to the cluster proglog";
    const line = ["warn", "peer.refused", { peer: "one", from: "127.0.0.1", reason }];
    assert.deepEqual(await refusedAfter(0), [line]);
    assert.equal((await refusedAfter(60_000)).length, 1);
    const another = { ...stranger, from: { ...stranger.from, name: "another" } };
    assert.equal((await refusedAfter(1_000, another)).length, 2, "another reason is logged");
    assert.equal((await refusedAfter(600_000)).length, 3);
    await server.close();
  });

  test("a refused server receives the reason and reconnects slowly", async () => {
    const ports = new Map<string, number>();
    const other = { clusterId: "f".repeat(32) };
    const b = await new PeerServer(ports, { name: "two", replicaId: 2, identity: other }).listen();
    const lines: unknown[] = [];
    let failures = 0;
    const observer = {
      log: (...line: unknown[]) => void lines.push(line),
      count: (name: string) => {
        if (name === "peer_connections_failed_total") failures += 1;
      },
      gauge: () => undefined,
      measure: () => undefined,
    };
    const clock = new ManualClock();
    const a = new PeerServer(ports, { name: "one", replicaId: 1, observer, clock });
    a.connect(b);
    await until(() => failures === 2);
    assert.match(JSON.stringify(lines), /peer\.connection-ended.*"two".*rejected \(clusterId\)/);
    clock.advance(limits.peerRetryMsMax / 2 - 1);
    assert.equal(a.dialled.length, 2);
    clock.advance(limits.peerRetryMsMax / 2 + 1);
    await until(() => a.responses.length === 4);
    assert.equal(lines.length, 1, "the same reason is logged once for both connections");
    await a.links.close();
    await b.close();
  });
});

describe("invalid data", () => {
  test("after the magic bytes closes only its own connection", async (t) => {
    const server = await listening(t);
    const good = await greeted(server, { ...hello, channel: "control" });
    const noises = fc.sample(fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" }), 40);
    for (const noise of noises) {
      const socket = dial(server);
      socket.end(Buffer.concat([RAFT_MAGIC, noise]));
      await closed(socket);
    }
    write(good, heartbeat(5));
    await until(() => roundsOf(server).includes(5));
    assert.equal(server.received.length, 1);
    good.destroy();
    await server.close();
  });

  const frames: readonly (readonly [string, Hello["channel"], () => Buffer, string])[] = [
    ["an oversized frame", "data", () => headOf(baseLimits.peerFrameBytesMax), "UNAVAILABLE"],
    ["a megabyte among heartbeats", "control", () => bytesOf(fetched(1e6)), "UNAVAILABLE"],
    ["entries among heartbeats", "control", () => bytesOf(fetched(1)), "UNAVAILABLE"],
    ["a heartbeat among entries", "data", () => bytesOf(heartbeat(1)), "UNAVAILABLE"],
    ["a changed byte", "data", () => changed(bytesOf(fetched(100)), 60), "UNAVAILABLE"],
    ["a pong", "data", () => bytesOf(pingFrame("pong")), "UNSUPPORTED_FORMAT"],
  ];
  for (const [what, channel, bytes, code] of frames) {
    test(`${what} closes the connection and is reported`, async (t) => {
      const server = await listening(t);
      const socket = await greeted(server, { ...hello, channel });
      socket.write(bytes());
      await closed(socket);
      assert.deepEqual([server.failures, server.received.length], [[code], 0]);
      await server.close();
    });
  }

  test("missing or incomplete hellos are closed after a timeout", async (t) => {
    const clock = new ManualClock();
    const server = await listening(t, { clock });
    const half = dial(server);
    half.write(Buffer.concat(encodeHello(hello).parts).subarray(0, 30));
    const only = dial(server);
    only.write(RAFT_MAGIC);
    await until(() => server.listener.connections === 2);
    clock.advance(baseLimits.handshakeTimeoutMs);
    await Promise.all([closed(half), closed(only)]);
    assert.equal(server.listener.connections, 0);
    await server.close();
  });

  test("a new connection replaces the peer's earlier one", async (t) => {
    const server = await listening(t);
    const first = await greeted(server, hello);
    const other = await greeted(server, { ...hello, channel: "control" });
    const second = await greeted(server, hello);
    await closed(first);
    assert.equal(server.listener.connections, 2);
    write(second, fetched(3));
    await until(() => server.received.length === 1);
    other.destroy();
    second.destroy();
    await server.close();
  });

  test("the chunks of large frames are freed, but not those that have small frames", async (t) => {
    const server = await listening(t);
    const socket = await greeted(server, hello);
    const freed = watchFreedBuffers(t);
    const sizes = [10, 1_000_000, 20, 300_000, 30];
    socket.write(Buffer.concat(sizes.flatMap((bytes) => fetched(bytes).parts)));
    await until(() => server.received.length === sizes.length);
    const entries = server.received.flatMap((each) => ("entries" in each ? each.entries : []));
    assert.deepEqual(
      entries.map(({ payload }) => Buffer.from(payload)),
      sizes.map((bytes) => Buffer.from(recordsEntry(1, bytes).payload)),
    );
    assert.ok(freed.reduce((sum, bytes) => sum + bytes, 0) > 1_000_000);
    socket.destroy();
  });

  test("a large frame on a slow link arrives, and pongs are sent meanwhile", async (t) => {
    const clock = new ManualClock();
    const server = await listening(t, { clock });
    const socket = await greeted(server, hello);
    const frame = Buffer.concat(fetched(1_000_000).parts);
    const seconds = 3 * limits.peerPingsMissedMax;
    const piece = Math.ceil(frame.length / seconds);
    for (let second = 0; second < seconds - 1; second++) {
      clock.advance(limits.peerPingIntervalMs);
      const { bytesRead } = socket;
      socket.resume().write(frame.subarray(second * piece, (second + 1) * piece));
      await until(() => socket.bytesRead > bytesRead || socket.destroyed);
    }
    assert.ok(!socket.destroyed);
    assert.equal(server.received.length, 0);
    socket.write(frame.subarray((seconds - 1) * piece));
    await until(() => server.received.length === 1);
    socket.destroy();
  });

  test("a peer that does not read the pongs gets no more than fit into the buffer", async (t) => {
    const server = await listening(t);
    const socket = await greeted(server, hello);
    socket.pause();
    const ping = bytesOf(pingFrame("ping"));
    const many = Buffer.concat(Array.from({ length: 20_000 }, () => ping));
    for (let turn = 0; turn < 20; turn++) {
      if (!socket.write(many)) await once(socket, "drain");
    }
    write(socket, fetched(3));
    await until(() => server.received.length === 1);
    socket.destroy();
    await server.close();
  });
});

function bytesOf({ parts }: Frame): Buffer {
  return Buffer.concat(parts);
}

function headOf(length: number): Buffer {
  const head = Buffer.alloc(8);
  putU32(head, 0, length);
  return head;
}

function changed(bytes: Buffer, at: number): Buffer {
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  return bytes;
}
