import assert from "node:assert/strict";
import { test } from "node:test";
import { BASE_LEVEL, limits, NO_MEMBERS, ProglogError } from "#base";
import type { ConfigurationMember } from "#base";
import type { PeerCalls, PeerIdentity } from "#cluster/transport";
import { Releases } from "./releases.ts";
import type { ReleasesDeps } from "./releases.ts";

const A = { name: "a", replicaId: 1 };
const B = { name: "b".repeat(63), replicaId: 2 };
const C = { name: "c", replicaId: 3 };
const STRANGER = { name: "d", replicaId: 4 };
const LOW = BASE_LEVEL - 1;

function hello(member: object, featureLevelMax: number, heldLevel = featureLevelMax): PeerIdentity {
  const program = { heldLevel, version: "" };
  return { clusterId: "x", ...member, featureLevelMax, program } as PeerIdentity;
}

interface Situation {
  readonly featureLevel?: number;
  readonly clusterId?: string;
  readonly call?: PeerCalls["call"];
  readonly asked?: readonly ConfigurationMember[];
}

function server({ featureLevel = 0, clusterId = "x", call, asked = [] }: Situation = {}) {
  const failures: ProglogError[] = [];
  const releases = new Releases({
    directory: { meta: { ...A, clusterId } },
    log: { control: { featureLevel } },
    calls: { call, handle: () => undefined },
    configuration: () => ({ ...NO_MEMBERS, voters: clusterId === "" ? [] : [A, B, C] }),
    askedToBootstrap: () => asked,
    onFailure: (error: ProglogError) => failures.push(error),
  } as unknown as ReleasesDeps);
  return { releases, failures };
}

test("a peer must support and allow the base level, and support the log's level", () => {
  for (const [featureLevel, peer, message] of [
    [0, hello(B, LOW), /stop all servers, upgrade them, then start them again$/],
    [0, hello(B, BASE_LEVEL, LOW), /^--feature-level-max is 8 on b+, .* remove that setting/],
    [BASE_LEVEL + 1, hello(B, BASE_LEVEL), /level 10, .* upgrade proglog on that server$/],
  ] as const) {
    const { releases } = server({ featureLevel });
    const reason = releases.greet(peer) ?? "";
    assert.match(reason, message);
    assert.ok(reason.length <= limits.peerNameBytesMax, "the handshake does not cut the text");
    assert.throws(() => releases.checkReadsLog(B), { code: "CONFIGURATION", message });
    assert.equal(releases.greet(hello(B, BASE_LEVEL + 1, BASE_LEVEL)), undefined);
    releases.checkReadsLog(B);
  }
});

test("a server fails once, and only if the rejected voters leave no majority", () => {
  const { releases, failures } = server();
  for (const peer of [hello(STRANGER, LOW), hello(B, LOW), hello(B, BASE_LEVEL), hello(C, LOW)]) {
    releases.greet(peer);
  }
  assert.deepEqual([failures.length, releases.isAmongOlder], [0, false]);
  releases.greet(hello(B, LOW));
  releases.greet(hello(C, LOW));
  assert.deepEqual(
    [failures.map(({ code }) => code), releases.isAmongOlder],
    [["CONFIGURATION"], true],
  );
});

test("a server without a cluster fails if it must reject a member of one", () => {
  const { releases, failures } = server({ clusterId: "" });
  releases.greet(hello({ ...B, clusterId: "" }, LOW));
  assert.equal(failures.length, 0);
  releases.greet(hello(C, LOW));
  assert.equal(failures.length, 1);
});

test("a server that asks every server whether to bootstrap survives a rejected minority", () => {
  const { releases, failures } = server({ clusterId: "", asked: [B, C, STRANGER] });
  releases.greet(hello(C, LOW));
  assert.equal(failures.length, 0);
  releases.greet(hello(B, LOW));
  assert.equal(failures.length, 1);
});

test("a confirmation updates what a server allows, and a timeout confirms nothing", async () => {
  const call: PeerCalls["call"] = (to, _method, _payload, { onReply }) => {
    if (to === C) return Promise.reject(new ProglogError("DEADLINE_EXCEEDED", ""));
    onReply?.(hello(B, BASE_LEVEL + 1, BASE_LEVEL));
    return Promise.resolve(new Uint8Array());
  };
  const { releases } = server({ call });
  releases.greet(hello(B, BASE_LEVEL + 1));
  assert.deepEqual([await releases.ask(B, 1), await releases.ask(C, 1)], [true, false]);
  assert.deepEqual(
    releases.below(BASE_LEVEL + 1).filter(({ name }) => name !== A.name),
    [
      { name: B.name, isHolding: true },
      { name: C.name, isHolding: false },
    ],
  );
});
