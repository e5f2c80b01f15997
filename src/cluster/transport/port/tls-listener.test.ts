import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectPlain } from "node:net";
import type { Socket } from "node:net";
import { describe, test } from "node:test";
import { connect as connectTls } from "node:tls";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { credentials } from "../../../../test/support/credentials.ts";
import { silentObserver, systemClock } from "#base";
import type { Clock, Observer } from "#base";
import { Mux, sniffPrefix } from "../index.ts";
import type { MuxOptions, Protocol } from "../index.ts";
import * as limits from "../limits.ts";
import { PEER_SERVER_NAME } from "./tls-listener.ts";

function echo(name: string): Protocol {
  return {
    name,
    sniff: (bytes) => sniffPrefix(bytes, Buffer.from(name)),
    accept: (socket) => void socket.pipe(socket),
  };
}

async function listening(protocols: readonly Protocol[], more: Partial<MuxOptions> = {}) {
  const made = await credentials();
  const { server, authority } = made;
  const context = { cert: server.cert, key: server.key, ca: authority.cert };
  const refused: string[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (_level, event, fields) => {
      if (event === "connection.refused") refused.push(String(fields?.["reason"]));
    },
  };
  const tls = { context, asksForCertificate: true };
  const mux = await Mux.listen({ host: "127.0.0.1", port: 0, protocols, observer, tls, ...more });
  const dial = (alpn: readonly string[], servername = "localhost"): TLSSocket => {
    const socket = connectTls({
      host: "127.0.0.1",
      port: mux.address.port,
      ca: authority.cert,
      ...made.root,
      ALPNProtocols: [...alpn],
      servername,
    });
    socket.on("error", () => undefined);
    return socket;
  };
  const end = (): Promise<void> => mux.close();
  return { made, mux, refused, dial, [Symbol.asyncDispose]: end };
}

describe("a port with TLS", () => {
  test("peers get their own certificate, and renewed certificates apply to new handshakes", async () => {
    const made = await credentials();
    const peer = { cert: made.peer.cert, key: made.peer.key, ca: made.authority.cert };
    const context = { cert: made.server.cert, key: made.server.key, ca: made.authority.cert };
    const tls = { context, asksForCertificate: true, peerContext: () => peer };
    await using port = await listening([echo("h2")], { tls });
    const { mux, dial } = port;
    const names = async (servername: string): Promise<string | undefined> => {
      const socket = dial(["h2"], servername);
      socket.write("x");
      await once(socket, "data");
      const shown = socket.getPeerX509Certificate()?.subjectAltName;
      socket.destroy();
      return shown;
    };
    assert.match((await names("localhost")) ?? "", /^DNS:localhost/);
    const old = dial(["h2"]);
    old.write("x");
    await once(old, "data");
    mux.renew({ ...peer });
    assert.match((await names("localhost")) ?? "", /spiffe:/);
    old.write("still");
    const [bytes] = (await once(old, "data")) as [Buffer];
    assert.equal(bytes.toString(), "still");
    old.destroy();
    assert.equal(PEER_SERVER_NAME.endsWith(".proglog"), true);
  });

  test("a protocol can reset an encrypted connection", async () => {
    await using port = await listening([{ ...echo("one!"), accept: (_, reset) => reset() }]);
    const socket = port.dial([]).resume();
    socket.write("one!");
    await assert.rejects(once(socket, "end"), { code: "ECONNRESET" });
  });

  test("beyond the limit, the oldest silent connection is closed, and active ones remain", async () => {
    await using port = await listening([echo("h2")], { handshakesMax: 3 });
    const { mux, refused, dial } = port;
    const spoken = dial(["h2"]);
    spoken.write("x");
    await once(spoken, "data");
    const silent: Socket[] = [];
    for (let count = 0; count < 4; count++) {
      const socket = connectPlain(mux.address.port, "127.0.0.1");
      await once(socket, "connect");
      silent.push(socket);
    }
    const [oldest] = silent;
    assert.ok(oldest !== undefined);
    if (!oldest.closed) await once(oldest.resume(), "close");
    assert.equal(refused[0], "too many connections have not completed a handshake");
    spoken.write("y");
    await once(spoken, "data");
    for (const socket of [spoken, ...silent]) socket.destroy();
  });

  test("a refused client is logged with its address and the reason", async () => {
    const made = await credentials();
    const warnings: Readonly<Record<string, unknown>>[] = [];
    const waiting: (() => void)[] = [];
    let nowMs = 0;
    const observer: Observer = {
      ...silentObserver,
      log: (level, event, fields) => {
        if (event !== "connection.refused") return;
        if (level === "warn") warnings.push(fields ?? {});
        waiting.shift()?.();
      },
    };
    const clock: Clock = { ...systemClock, monotonic: () => nowMs };
    await using port = await listening([echo("h2")], { observer, clock });
    const address = { host: "127.0.0.1", port: port.mux.address.port };
    /** Opens a connection that is refused, and returns the logged warning. */
    const refusal = async (open: () => Socket) => {
      const before = warnings.length;
      const logged = new Promise<void>((resolve) => waiting.push(resolve));
      const socket = open();
      socket.on("error", () => undefined).resume();
      await logged;
      socket.destroy();
      return warnings[before];
    };
    const options = { ...address, ca: made.authority.cert, servername: "localhost" };
    const tls = (more: ConnectionOptions) => () =>
      connectTls({ ...options, ALPNProtocols: ["h2"], ...made.root, ...more });
    const plain = (text: string) => () => {
      const socket = connectPlain(address);
      socket.write(text);
      return socket;
    };
    const cases: readonly [() => Socket, RegExp][] = [
      [tls(made.otherCa), /certificate is signed by a CA that this server does not trust/],
      [
        tls({ cert: undefined, key: undefined }),
        /did not present a certificate, but this port requires one/,
      ],
      [tls(made.expired), /certificate has expired/],
      [tls(made.notYetValid), /certificate is not valid yet/],
      [tls(made.serverOnly), /certificate is not valid for client authentication/],
      [tls({ maxVersion: "TLSv1.2" }), /does not support TLS 1\.3/],
      [tls({ ALPNProtocols: ["spdy"] }), /have no protocol in common \(ALPN\)/],
      [tls({ ca: made.otherAuthority.cert }), /may not trust this server's certificate/],
      [plain("GET / HTTP/1.1\r\n\r\n"), /does not use TLS, but this port requires it/],
    ];
    for (const [open, says] of cases) {
      const told = await refusal(open);
      assert.match(String(told?.["reason"]), says);
      assert.match(String(told?.["peer"]), /^127\.0\.0\.1:\d+$/);
    }
    const count = warnings.length;
    // HTTP/2 without TLS has the same reason as HTTP/1.1, so it is not logged again within the
    // interval.
    const again = plain("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    const socket = again();
    await once(socket.on("error", () => undefined).resume(), "close");
    // A health check that only connects.
    assert.equal(await refusal(() => connectPlain(address).end()), undefined);
    assert.equal(warnings.length, count);
    nowMs += limits.rejectionsLogIntervalMs;
    assert.equal((await refusal(again))?.["omitted"], 1);
  });

  test("a client with TLS is logged if the port does not use TLS", async () => {
    const logged: unknown[] = [];
    const log: Observer["log"] = (level, _event, fields) => logged.push(level, fields?.["reason"]);
    const observer = { ...silentObserver, log };
    await using port = await listening([echo("h2")], { tls: undefined, observer });
    const socket = port.dial(["h2"]).resume();
    const [error] = (await once(socket, "error")) as [NodeJS.ErrnoException];
    assert.equal(error.code, "ERR_SSL_WRONG_VERSION_NUMBER", "the client can report the reason");
    assert.deepEqual(logged, ["warn", "the client uses TLS, but this port does not"]);
  });
});
