import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { hostsForCertificate } from "./hosts.ts";

describe("hosts of a certificate", () => {
  for (const [given, hosts] of [
    ["log.example", ["log.example"]],
    ["LOG.Example.", ["log.example"]],
    ["10.0.0.1,10.0.0.2, log.example,", ["10.0.0.1", "10.0.0.2", "log.example"]],
    ["https://log.example/v1/records?x=1", ["log.example"]],
    ["proglog://a.example,b.example,a.example", ["a.example", "b.example"]],
    ["[::1]", ["::1"]],
    ["FE80::1", ["fe80::1"]],
    ["*.log.example", ["*.log.example"]],
    ["proglog_1", ["proglog_1"]],
    ["lög.example", ["xn--lg-fka.example"]],
  ] as const) {
    test(`${JSON.stringify(given)} is ${hosts.join(" and ")}`, () => {
      assert.deepEqual(hostsForCertificate([given]), hosts);
    });
  }

  for (const given of ["10.0.0.1:8400", "a,10.0.0.1:80", "[::1]:8400", "https://[::1]:8400/x"]) {
    test(`${given} is an error, because it has a port`, () => {
      const message =
        /has a port, but a certificate is valid for all ports: use (10\.0\.0\.1|::1)$/;
      assert.throws(() => hostsForCertificate([given]), { code: "CONFIGURATION", message });
    });
  }

  for (const given of [
    ...["", " ", ",", '"a"', "a b", "a..b", ".example", "a.*.example", "-a.example", "10.0.0.0/8"],
    ...[
      "10.0.0.256",
      "10.1",
      "0x7f.1",
      "::1::2",
      "fe80::1%eth0",
      "ann@log.example",
      "a/b",
      "https://",
    ],
    "a".repeat(64),
  ]) {
    test(`${JSON.stringify(given)} is an error`, () => {
      const refusal = { code: "CONFIGURATION", message: /^--host ".*" is / };
      assert.throws(() => hostsForCertificate([given]), refusal);
    });
  }
});
