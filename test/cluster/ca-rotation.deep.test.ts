/** The warnings during a CA rotation, in the manual's order and in wrong ones. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import { isDeepStrictEqual } from "node:util";

import type { Observer } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { createAuthority, issueCertificate } from "../../src/server/auth/index.ts";
import type { KeyPairPem } from "../../src/server/auth/index.ts";
import { makeAuthority, withChain } from "../../src/server/auth/testing/authorities.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import { CLUSTER } from "../support/credentials.ts";
import { hearing } from "../support/heard.ts";
import { makeFolder } from "../support/program.ts";

const NAMES = ["a", "b", "c"];
// Both have the same name, as after two runs of `proglog certs init`.
const OLD = await createAuthority("root");
const NEW = await createAuthority("root");
const CLIENTS = await createAuthority("clients");

const peerOf = (name: string, authority: KeyPairPem): Promise<KeyPairPem> =>
  issueCertificate({ authority, kind: "peer", name, clusterName: CLUSTER, hosts: ["127.0.0.1"] });

/** Records the events of a server, and its verdict on each certificate. */
function watch() {
  const heard = hearing();
  const verdicts = new Map<unknown, number | undefined>();
  const gauge: Observer["gauge"] = (name, value, labels) => {
    if (name === "tls_certificate_untrusted") verdicts.set(labels?.["server"], value);
  };
  return { ...heard, verdicts, observer: { ...heard.observer, gauge } };
}

/** Three servers with certificates of `OLD`. */
async function startRotation(t: TestContext) {
  const folder = makeFolder(t);
  const watches = NAMES.map(watch);
  const fileOf = (name: string, kind: "pair" | "ca"): string => join(folder, `${name}-${kind}.pem`);
  for (const name of NAMES) {
    const { cert, key } = await peerOf(name, OLD);
    writeFileSync(fileOf(name, "pair"), cert + key, { mode: 0o600 });
    writeFileSync(fileOf(name, "ca"), CLIENTS.cert + OLD.cert);
  }
  const cluster = await startCluster(t, 3, {
    settingsFor: (at) => ({
      clusterName: CLUSTER,
      serverTlsCertFile: fileOf(TestCluster.nameOf(at), "pair"),
      serverTlsKeyFile: fileOf(TestCluster.nameOf(at), "pair"),
      serverTlsCaFile: fileOf(TestCluster.nameOf(at), "ca"),
    }),
    optionsFor: (at) => ({ observer: watches[at]?.observer }),
  });
  const replace = async (name: string, kind: "pair" | "ca", text: string): Promise<void> => {
    const { events } = watches[NAMES.indexOf(name)] ?? assert.fail();
    const before = events.length;
    writeFileSync(fileOf(name, kind), text);
    await until(() => events.slice(before).some(({ event }) => event === "server_tls.reloaded"));
  };
  const install = (name: string, { cert, key }: KeyPairPem) => replace(name, "pair", cert + key);
  const rejections = (): string[] =>
    watches.flatMap(({ verdicts }, at) =>
      NAMES.filter((name) => verdicts.get(name) !== 0).map(
        (name) => `${NAMES[at]}${verdicts.get(name) === 1 ? ">" : "?"}${name}`,
      ),
    );
  return {
    cluster,
    watches,
    install,
    renew: async (name: string) => install(name, await peerOf(name, NEW)),
    trust: (name: string, ...cas: KeyPairPem[]) =>
      replace(name, "ca", [CLIENTS, ...cas].map(({ cert }) => cert).join("")),
    /** `a>b`: a rejects the certificate of b. All others must be checked and trusted. */
    untilRejected: (...expected: string[]) =>
      until(
        () => isDeepStrictEqual(rejections(), expected),
        () => `the rejections are ${rejections().join()}`,
      ),
  };
}

describe("a CA rotation", { concurrency: true }, () => {
  test("in the manual's order causes no warning", async (t) => {
    const { watches, trust, renew, untilRejected } = await startRotation(t);
    // A server that joins renews its links, which can abort a handshake.
    for (const { forget } of watches) forget();
    for (const name of NAMES) await trust(name, OLD, NEW);
    for (const name of NAMES) await renew(name);
    for (const { verdicts } of watches) verdicts.clear();
    for (const name of NAMES) await trust(name, NEW);
    await untilRejected();
    const events = watches.flatMap((each) => each.events);
    assert.deepEqual(
      events.filter(({ event }) => /untrusted|refused|not-understood/.test(event)),
      [],
    );
  });

  test("warns of a certificate that comes before its CA, until all servers have that CA", async (t) => {
    const { cluster, trust, renew, untilRejected } = await startRotation(t);
    await renew("b");
    await untilRejected("a>b", "b>b", "c>b");
    await trust("b", OLD, NEW);
    await trust("c", OLD, NEW);
    await untilRejected("a>b");

    const root = await issueCertificate({ authority: CLIENTS, kind: "client", name: "root" });
    const address = cluster.agents[0]?.rpcAddress ?? assert.fail();
    await using client = new ClusterClient(address, { tls: { ...root, ca: OLD.cert } });
    const severities = async (): Promise<string[]> => {
      const { warnings = [] } = await client.ask("GetStatus", {});
      return warnings
        .filter(({ code }) => code === "certificate-untrusted")
        .map(({ severity }) => severity);
    };
    assert.deepEqual(await severities(), ["critical"]);
    await trust("a", OLD, NEW);
    await untilRejected();
    assert.deepEqual(await severities(), []);
  });

  test("warns if the old CA is dropped while a server still needs it", async (t) => {
    const { trust, renew, untilRejected } = await startRotation(t);
    await Promise.all(NAMES.map((name) => trust(name, OLD, NEW)));
    await Promise.all([renew("a"), renew("b")]);
    await trust("a", NEW);
    await untilRejected("a>c");
    await renew("c");
    await untilRejected();
  });

  test("warns if the new CA replaces the old one, even along with the certificate", async (t) => {
    const { trust, renew, untilRejected } = await startRotation(t);
    await trust("a", NEW);
    await untilRejected("a>a", "a>b", "a>c");
    await renew("a");
    await untilRejected("a>b", "a>c", "b>a", "c>a");
  });

  test("warns of a missing intermediate, and of another server's certificate", async (t) => {
    const { install, untilRejected } = await startRotation(t);
    const intermediate = await makeAuthority({ name: "intermediate", signedBy: OLD });
    await install("a", withChain(await peerOf("a", intermediate), intermediate));
    await install("b", await peerOf("b", intermediate));
    await install("c", await peerOf("a", OLD));
    await untilRejected("a>b", "a>c", "b>b", "b>c", "c>b");
  });

  test("warns of a certificate that is not valid for outgoing connections", async (t) => {
    const { watches, install } = await startRotation(t);
    await install("a", await issueCertificate({ authority: OLD, kind: "server", name: "a" }));
    const warning = await watches[0]?.told("peer_tls.untrusted", ({ server }) => server === "a");
    assert.match(String(warning?.fields["reason"]), /clientAuth/);
  });

  for (const count of [1, 2]) {
    test(`separate CAs for clients and servers cause no warning in a cluster of ${count}`, async (t) => {
      const secure = await clusterCredentials(count);
      t.after(() => secure.remove());
      const peers = await Promise.all(NAMES.map((name) => peerOf(name, OLD)));
      const serverTlsCaFile = join(makeFolder(t), "clients.pem");
      writeFileSync(serverTlsCaFile, CLIENTS.cert);
      const { observer, verdicts } = watch();
      await startCluster(t, count, {
        settingsFor: (at) => ({
          ...secure.settingsFor(at),
          serverTlsCaFile,
          ...(count === 1
            ? { peerTlsCertFile: "", peerTlsKeyFile: "" }
            : secure.write(TestCluster.nameOf(at), peers[at] ?? assert.fail(), OLD)),
        }),
        optionsFor: (at) => (at === 0 ? { observer } : {}),
      });
      await until(() => verdicts.size === count);
      assert.deepEqual(new Set(verdicts.values()), new Set([0]));
    });
  }
});
