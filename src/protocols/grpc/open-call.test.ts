import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import type { ClientHttp2Session } from "node:http2";
import { connect, createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import fc from "fast-check";
import { LogServer } from "../../../test/support/log-server.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { freePort } from "../../../test/system/support/ports.ts";
import { LOG_METHODS } from "#api/codecs";
import { RequestMeter } from "./open-call.ts";

const OUTSIDE = "outside.example:8403";

/** Returns the encoded response of `GetServers`, in which the addresses are text. */
async function askServers(session: ClientHttp2Session): Promise<string> {
  const headers = { ":method": "POST", ":path": LOG_METHODS.GetServers.path, te: "trailers" };
  const call = session.request({ ...headers, "content-type": "application/grpc" });
  call.end(Buffer.alloc(5));
  let text = "";
  for await (const chunk of call.setEncoding("latin1")) text += String(chunk);
  return text;
}

test("clients of the internal and the external port get different addresses, even from the same local port", async () => {
  let externalPort = 0;
  await using server = await LogServer.start(await ServedLog.start(), {
    external: { isAt: (port) => port === externalPort, addressOf: () => OUTSIDE },
  });
  const external = createServer((socket) => server.grpc.accept(socket)).listen(0, "127.0.0.1");
  await once(external, "listening");
  externalPort = (external.address() as AddressInfo).port;
  // Not a port that the system chooses: it gives those to other connections too, and then refuses the bind.
  const localPort = await freePort();
  const sessions = [server.port, externalPort].map((port) =>
    connectHttp2("http://localhost", {
      createConnection: () => connect({ port, host: "127.0.0.1", localPort }),
    }),
  );
  try {
    const [inside, outside] = sessions as [ClientHttp2Session, ClientHttp2Session];
    assert.match(await askServers(outside), new RegExp(OUTSIDE));
    assert.match(await askServers(inside), new RegExp(`127.0.0.1:${server.port}`));
    outside.destroy();
    assert.match(await askServers(inside), new RegExp(`127.0.0.1:${server.port}`));
  } finally {
    for (const session of sessions) session.destroy();
    external.close();
  }
});

/** Adds the prefix of a gRPC message. */
function framed(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

test("a stream of requests holds only the message that is not complete, however it is split", () => {
  const messages = fc.array(fc.uint8Array({ maxLength: 40, size: "max" }), { maxLength: 6 });
  fc.assert(
    fc.property(messages, fc.infiniteStream(fc.integer({ min: 1, max: 12 })), (all, sizes) => {
      const meter = new RequestMeter(LOG_METHODS.ProduceStream.path);
      const bytes = Buffer.concat(all.map(framed));
      const ends = new Map<number, number>();
      let end = 0;
      for (const message of all) {
        for (let at = 1; at <= 5; at++) ends.set(end + at, 0);
        for (let at = 0; at < message.length; at++) ends.set(end + 5 + at, at);
        end += 5 + message.length;
        ends.set(end, 0);
      }
      let told = 0;
      for (let at = 0; at < bytes.length;) {
        const size = sizes.next().value as number;
        told += meter.take(bytes.subarray(at, at + size));
        at = Math.min(bytes.length, at + size);
        assert.equal(meter.held, ends.get(at));
        assert.equal(told, meter.held);
      }
    }),
  );
});

test("other calls hold everything until they end", () => {
  for (const path of [LOG_METHODS.ConsumeStream.path, "/grpc.health.v1.Health/Check", ""]) {
    const meter = new RequestMeter(path);
    assert.equal(meter.take(framed(Buffer.alloc(10))), 15);
    assert.equal(meter.take(Buffer.alloc(7)), 7);
    assert.equal(meter.held, 22);
  }
});

test("a request to reflection counts for its long answer", () => {
  const meter = new RequestMeter("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo");
  assert.ok(meter.take(framed(Buffer.alloc(8))) >= 1_500);
});
