import assert from "node:assert/strict";
import type { IncomingMessage } from "node:http";
import { PassThrough } from "node:stream";
import { describe, test } from "node:test";
import { OriginCheck } from "./origin.ts";
import type { OriginOptions } from "./origin.ts";

/** A request with this `Host` on a connection to `localAddress`. */
function request(host: string, localAddress: string): IncomingMessage {
  const headers = { host };
  const rawHeaders = ["Host", host];
  return { headers, rawHeaders, socket: { localAddress } } as unknown as IncomingMessage;
}

const PLAIN = new PassThrough();

describe("hosts", () => {
  const originCheck = new OriginCheck({ allowedOrigins: [], allowedHosts: [] });

  const own: readonly (readonly [host: string, localAddress: string])[] = [
    ["10.0.0.7:8080", "10.0.0.7"],
    ["10.0.0.7", "::ffff:10.0.0.7"],
    ["[fd00::7]:8080", "fd00::7"],
  ];
  for (const [host, localAddress] of own) {
    test(`${host}, reached at ${localAddress}, is accepted`, () => {
      assert.deepEqual(originCheck.admit(request(host, localAddress), "other", PLAIN), {});
    });
  }

  const foreign: readonly (readonly [host: string, localAddress: string])[] = [
    ["10.0.0.8:8080", "10.0.0.7"],
    ["10.0.0.7.evil.example", "10.0.0.7"],
    ["[fd00::8]", "fd00::7"],
    ["fd00::7", "fd00::7"],
  ];
  for (const [host, localAddress] of foreign) {
    test(`${host}, reached at ${localAddress}, is rejected`, () => {
      assert.throws(() => originCheck.admit(request(host, localAddress), "other", PLAIN), {
        code: "PERMISSION_DENIED",
      });
    });
  }
});

describe("the server's own origin", () => {
  /** Whether a page may change topics. */
  function isOwn(options: Partial<OriginOptions>, headers: Record<string, string>): boolean {
    const check = new OriginCheck({ allowedOrigins: [], allowedHosts: () => true, ...options });
    const asked = request(headers["host"] ?? "", "10.0.0.7");
    Object.assign(asked.headers, headers);
    try {
      check.admit(asked, "other", PLAIN);
      check.requireNamed(asked);
      return true;
    } catch {
      return false;
    }
  }
  const named = { ownHosts: (host: string) => host === "log.example" };
  const site = (value: string) => ({ "sec-fetch-site": value });
  const cases: readonly (readonly [boolean, Partial<OriginOptions>, string, string, object?])[] = [
    [true, {}, "localhost:8080", "http://localhost:8080"],
    [true, {}, "10.0.0.7:8080", "http://10.0.0.7:8080", site("same-origin")],
    [true, named, "Log.Example", "http://log.example"],
    [true, { ...named, hasTls: true }, "log.example:8400", "https://log.example:8400"],
    // Behind a proxy that terminates TLS.
    [true, named, "log.example", "https://log.example", site("same-origin")],
    [false, named, "log.example", "https://log.example"],
    [false, { ...named, hasTls: true }, "log.example", "http://log.example"],
    [false, {}, "localhost:8080", "http://localhost:3000"],
    [false, {}, "localhost:8080", "http://localhost:8080", site("same-site")],
    [false, {}, "localhost:8080", "null"],
    // DNS rebinding, while a wildcard accepts every host.
    [false, named, "other.example:8080", "http://other.example:8080", site("same-origin")],
    [false, { allowedOrigins: ["*"] }, "other.example:8080", "http://other.example:8080"],
  ];
  for (const [at, [expected, options, host, origin, more]] of cases.entries()) {
    test(`${at}: ${origin} is ${expected ? "" : "not "}the origin of ${host}`, () => {
      assert.equal(isOwn(options, { host, origin, ...more }), expected);
    });
  }
});

test("with a client certificate, a page of the same site can link to the API, but not embed it", () => {
  const check = new OriginCheck({ allowedOrigins: [], allowedHosts: [] });
  const admit = (mode: string, destination: string, authorized: boolean): unknown => {
    const asked = request("localhost", "127.0.0.1");
    asked.headers["sec-fetch-site"] = "same-site";
    asked.headers["sec-fetch-mode"] = mode;
    asked.headers["sec-fetch-dest"] = destination;
    return check.admit(asked, "other", Object.assign(new PassThrough(), { authorized }));
  };
  for (const [mode, destination] of Object.entries({ navigate: "iframe", "no-cors": "image" })) {
    assert.throws(() => admit(mode, destination, true), { code: "PERMISSION_DENIED" });
    assert.deepEqual(admit(mode, destination, false), {});
  }
  assert.deepEqual(admit("navigate", "document", true), {});
  // Through a proxy that has a certificate, and removes `Origin`.
  assert.deepEqual(admit("cors", "empty", true), {});
});

test("the wildcard lets no page use a browser's client certificate", () => {
  const allowedOrigins = ["*", "https://named.example"];
  const check = new OriginCheck({ allowedOrigins, allowedHosts: [], hasTls: true });
  const admit = (origin: string, authorized: boolean): string | undefined => {
    const asked = request("localhost", "127.0.0.1");
    asked.headers.origin = origin;
    const socket = Object.assign(new PassThrough(), { authorized });
    return check.admit(asked, "other", socket)["access-control-allow-origin"];
  };
  assert.throws(() => admit("https://other.example", true), { code: "PERMISSION_DENIED" });
  assert.equal(admit("https://other.example", false), "https://other.example");
  assert.equal(admit("https://named.example", true), "https://named.example");
});
