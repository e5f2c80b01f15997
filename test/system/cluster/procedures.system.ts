/** Runs the marked shell blocks of the manual on five servers with certificates and an access list. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { findDocuments, readDocument } from "../../repository/documents.ts";
import { makeFolder } from "../../support/program.ts";
import { findBlocks, Machines } from "./machines.ts";
import type { Block } from "./machines.ts";

const NAMES = ["a", "b", "c"] as const;
const ALL = ["a", "b", "c", "d", "e"] as const;
const RECORDS = 150;
const PATIENCE_MS = 90_000;
const LOOK_MS = 50;

interface TlsFiles {
  readonly ca: Buffer;
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** The remaining blocks of a section. `next` takes one and runs it. */
interface Rest {
  readonly take: () => Block;
  readonly next: () => Promise<void>;
}

test("the procedures of the manual work on five servers", async (t) => {
  const blocks = findDocuments().flatMap((name) => findBlocks(readDocument(name)));
  await using machines = await Machines.make(makeFolder(t), ALL);
  const certs = join(machines.home, "certs");
  const done = new Set<Block>();

  const tls = (): TlsFiles => ({
    ca: readFileSync(join(certs, "ca.pem")),
    cert: readFileSync(join(certs, "root.pem")),
    key: readFileSync(join(certs, "root-key.pem")),
  });
  const addresses = (...names: readonly string[]): string =>
    names.map((name) => machines.address(name)).join(",");
  const open = (...names: readonly string[]): Client =>
    connect(addresses(...names), { tls: tls() });
  const until = async (isSo: () => boolean | Promise<boolean>, what: string): Promise<void> => {
    const end = performance.now() + PATIENCE_MS;
    while (!(await isSo())) {
      assert.ok(performance.now() < end, `timeout: ${what}`);
      await sleep(LOOK_MS);
    }
  };
  const ready = (...names: readonly string[]): Promise<string[]> =>
    Promise.all(names.map((name) => machines.server(name).ready));
  const members = async (): Promise<string> => {
    await using client = new ClusterClient(addresses(...NAMES), { tls: tls() });
    const { members } = await client.ask("GetStatus", {}).catch(() => ({ members: [] }));
    return members
      .map(({ name, role }) => `${name} ${role}`)
      .toSorted()
      .join(", ");
  };
  const voters = (...names: readonly string[]): Promise<void> => {
    const wanted = names.map((name) => `${name} voter`).join(", ");
    return until(async () => (await members()) === wanted, wanted);
  };
  const values = async (...names: readonly string[]): Promise<string[]> => {
    await using client = open(...names);
    const seen: string[] = [];
    for await (const { value } of client.records({ from: "start", consistency: "linearizable" })) {
      seen.push(Buffer.from(value ?? []).toString());
    }
    return seen;
  };
  const produce = async (text: string, count = 1): Promise<void> => {
    await using client = open(...NAMES);
    await using producer = client.producer();
    for (let n = 0; n < count; n++) await producer.send({ value: Buffer.from(`${text} ${n}`) });
  };
  const leader = async (): Promise<string> => {
    await using client = open(...NAMES);
    return (await client.servers()).servers.find(({ isLeader }) => isLeader)?.id ?? "";
  };
  /** Copies files of the operator to a machine. */
  const copy = (name: string, ...files: readonly string[]): void => {
    for (const file of files) {
      copyFileSync(join(certs, file), join(machines.etc(name), "new", file));
    }
  };
  const hand = (from: string, name: string): void => {
    for (const [theirs, ours] of [
      ["ca.pem", "ca.pem"],
      [`${name}.pem`, "peer.pem"],
      [`${name}-key.pem`, "peer-key.pem"],
    ] as const) {
      copyFileSync(join(from, theirs), join(machines.etc(name), "new", ours));
    }
  };
  /** Runs one section of the page. Fails if a block is left over. */
  const section = async (name: string, work: (rest: Rest, t: TestContext) => Promise<void>) => {
    let isDone = false;
    await t.test(name, async (t) => {
      const rest = blocks.filter((block) => block.section === name);
      const take = (): Block => {
        const block = rest.shift() ?? assert.fail("the section has no further block");
        done.add(block);
        return block;
      };
      await work({ take, next: () => machines.do(take()) }, t);
      assert.deepEqual(rest, [], "every block of the section was run");
      isDone = true;
    });
    // Each section needs the state that the earlier ones leave.
    assert.ok(isDone, name);
  };

  /** The command that waits between two restarts. */
  let waitText = "";

  await section("Create a cluster", async ({ next }) => {
    await next();
    for (const name of ALL) {
      copy(name, "proglog.env", "policy.csv");
      hand(certs, name);
    }
    await next();
    await next();
    await ready(...NAMES);
    await next();
    await next();
    await voters(...NAMES);
    await produce("first", RECORDS);
  });

  await section("Add servers", async ({ next }) => {
    await next();
    await ready("d", "e");
    await voters(...ALL);
  });

  await section("Remove servers", async ({ next }) => {
    const gone = ["d", "e"].map((name) => machines.server(name));
    await next();
    await voters(...NAMES);
    for (const server of gone) assert.equal(await server.ended, 77, server.stderr);
    for (const name of ["d", "e"]) await machines.lose(name);
  });

  await section("Replace a server", async ({ next }) => {
    const idsOfC = async (): Promise<number[]> => {
      await using client = new ClusterClient(addresses("a", "b"), { tls: tls() });
      const { members } = await client.ask("GetStatus", {});
      return members.filter(({ name }) => name === "c").map(({ replicaId }) => replicaId);
    };
    const [lost] = await idsOfC();
    await next();
    // The cluster lists the old server as a voter until the new one has taken its place.
    await until(async () => (await idsOfC()).every((id) => id !== lost), "a new replica id");
    await voters(...NAMES);
    assert.ok((await values("c")).length >= RECORDS);
  });

  await section("Rolling upgrade", async ({ take, next }, t) => {
    const restart = take();
    const wait = take();
    assert.deepEqual([restart.where, wait.where], ["each", "after each"]);
    waitText = wait.text;
    await using client = open(...NAMES);
    const over = new AbortController();
    let calls = 0;
    const load = (async () => {
      for (; !over.signal.aborted; calls++) {
        await client.produce({ value: Buffer.from(`meanwhile ${calls}`) });
        await sleep(5);
      }
    })();
    const last = await leader();
    for (const name of [...NAMES.filter((each) => each !== last), last]) {
      const server = machines.server(name);
      await Promise.race([load, machines.on(name, restart.text)]);
      assert.equal(await server.ended, 0, server.stderr);
      await Promise.race([load, machines.operate(wait.text)]);
    }
    over.abort();
    await load;
    t.diagnostic(`${calls} calls during the restarts, and none failed`);
    assert.ok(calls > 0);
    await next();
    // A new leader is reported only after it has committed an entry.
    await produce("after the transfer");
    assert.equal(await leader(), "b");
  });

  await section("Finalize the upgrade", async ({ take }) => {
    assert.match(await machines.operate(take().text), /^the upgrade is already finalized: /);
  });

  await section("Recover from quorum loss", async ({ next }) => {
    const before = await values("a");
    for (const name of ["b", "c"]) await machines.lose(name);
    await next();
    await ready("a");
    assert.deepEqual(await values("a"), before);
    await next();
    await voters(...NAMES);
    await produce("after the loss");
    assert.deepEqual(await values("b"), [...before, "after the loss 0"]);
  });

  await section("Back up", ({ next }) => next());

  await section("Test a restore", ({ next }) => next());

  await section("Disaster recovery: restore a lost cluster", async ({ next }) => {
    await next();
    await ready("e");
    assert.deepEqual(await values("e"), await values(...NAMES));
  });

  await section("Export and import", async ({ next }) => {
    await next();
    await next();
    const exported = await values(...NAMES);
    assert.deepEqual(await values("e"), [...exported, ...exported]);
    await machines.lose("e");
  });

  await section("Rotate certificates", async ({ next }) => {
    const reloads = (name: string): number =>
      machines.server(name).stderr.split('"server_tls.reloaded"').length;
    /** Runs the next block on all servers, and waits until each has reloaded its files. */
    const replaced = async (): Promise<void> => {
      const before = NAMES.map(reloads);
      await next();
      await until(
        () => NAMES.every((name, at) => reloads(name) > (before[at] ?? 0)),
        "each server has reloaded its files",
      );
    };
    await next();
    const fresh = join(machines.home, "new");
    for (const name of NAMES) hand(fresh, name);
    await replaced();
    await replaced();
    await next();
    await produce("with both authorities");
    const authority = new X509Certificate(readFileSync(join(fresh, "ca.pem")));
    await replaced();
    await next();
    for (const name of NAMES) {
      const shown = await certificateOf(machines.address(name), tls());
      assert.ok(shown.verify(authority.publicKey), `${name} presents a new certificate`);
    }
    // Later procedures install the files of ~/certs again.
    const kept = new X509Certificate(readFileSync(join(certs, "a.pem")));
    assert.ok(kept.verify(authority.publicKey), "no old server certificate is left in ~/certs");
    for (const name of NAMES) assert.doesNotMatch(machines.server(name).stderr, /_tls\.untrusted/);
    // New links between servers need the new certificates too.
    await machines.on("c", "systemctl restart proglog\n");
    await ready("c");
    await produce("with the new authority");
    await voters(...NAMES);
  });

  await section("Rotate the gossip key", async ({ take, next }) => {
    await next();
    for (const name of NAMES) copy(name, "accept.env", "use.env", "proglog.env");
    for (let step = 0; step < 3; step++) {
      const { where, text } = take();
      assert.equal(where, "each");
      for (const name of NAMES) {
        await machines.on(name, text);
        await machines.operate(waitText);
        // No two servers may have keys that do not fit together.
        const logs = NAMES.map((each) => machines.server(each).stderr).join("");
        assert.doesNotMatch(logs, /"gossip\.(?:packet|stream)-dropped"/);
      }
    }
    await voters(...NAMES);
  });

  await section("Topics", async ({ next }) => {
    await next();
    await using client = open("a");
    for await (const { name } of client.topics()) assert.fail(`${name} was not deleted`);
  });

  // Before "Retention", which deletes the first records.
  await section("Erase records (GDPR)", async ({ next }) => {
    await machines.operate("proglog topic create orders --partitions 4\n");
    await using client = open(...NAMES);
    const orders = client.topic("orders", { partition: 3 });
    for (let n = 0; n <= 120; n++) await orders.produce({ value: `order ${n}` });
    /** The offsets of the records without content, as each server returns them. */
    const empty = async (topic: string, partition = 0): Promise<number[][]> => {
      const offsets = NAMES.map(async (name) => {
        await using client = open(name);
        const seen: number[] = [];
        const records = client
          .topic(topic, { partition })
          .records({ from: "start", consistency: "linearizable" });
        for await (const { offset, value } of records) if (value === null) seen.push(offset);
        return seen;
      });
      return await Promise.all(offsets);
    };
    assert.deepEqual(
      [await empty("default"), await empty("orders", 3)],
      [
        [[], [], []],
        [[], [], []],
      ],
    );
    await next();
    const range = Array.from({ length: 20 }, (_, n) => 100 + n);
    assert.deepEqual(await empty("default"), [[42], [42], [42]]);
    assert.deepEqual(await empty("orders", 3), [range, range, range]);
  });

  await section("Find and limit a busy client", ({ next }) => next());

  await section("Retention", async ({ next }) => {
    await next();
    await using client = connect(`ipv4:${machines.address("a")}`, { tls: tls() });
    // The linearizable call waits until this server has all committed entries.
    await client.offsets({ consistency: "linearizable" });
    const { lowest } = await client.offsets();
    assert.equal(lowest, 100);
  });

  assert.deepEqual(
    blocks.filter((block) => !done.has(block)),
    [],
    "every marked block of the page was run",
  );
});

async function certificateOf(address: string, tls: TlsFiles): Promise<X509Certificate> {
  const [host = "", port] = address.split(":");
  const socket = connectTls({ ...tls, host, port: Number(port), ALPNProtocols: ["h2"] });
  try {
    await once(socket, "secureConnect");
    return socket.getPeerX509Certificate() ?? assert.fail("the server presents no certificate");
  } finally {
    socket.destroy();
  }
}
