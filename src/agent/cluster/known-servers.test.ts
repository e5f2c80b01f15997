import assert from "node:assert/strict";
import { test } from "node:test";
import type { Member, MembershipEvent, Tags } from "#cluster/gossip";
import type { DataDirectory } from "#storage/log";
import { KnownServers } from "./known-servers.ts";

function member(name: string, tags: Tags): Member {
  const address = { ip: Uint8Array.of(127, 0, 0, 1), port: 1 };
  return { name, address, tags, versions: new Uint8Array(6), status: "alive" };
}

test("the tags of servers follow gossip events, and lookups do not list the members", () => {
  const servers = new KnownServers({ meta: { name: "a" } } as DataDirectory, false);
  assert.equal(servers.rackOf("a"), undefined);
  const listeners: ((event: MembershipEvent) => void)[] = [];
  const emit = (event: MembershipEvent): void => listeners.forEach((listener) => listener(event));
  let listings = 0;
  servers.follow(
    {
      name: "a",
      members: () => {
        listings += 1;
        return [member("a", { rack: "east" })];
      },
      subscribe: (listener) => {
        listeners.push(listener);
        return () => undefined;
      },
    },
    { rpcAddress: "", httpAddress: "" },
  );
  assert.equal(servers.rackOf("a"), "east");

  emit({ kind: "join", member: member("b", { kafka_addr: "b:1" }) });
  assert.equal(servers.rackOf("b"), undefined);
  assert.equal(servers.clientAddressOf("b", "kafkaAddress"), "b:1");

  // The server restarts with other settings, but at the same gossip and RPC addresses.
  const restarted = member("b", { kafka_addr: "b:2", rack: "west" });
  emit({ kind: "update", member: restarted });
  assert.equal(servers.clientAddressOf("b", "kafkaAddress"), "b:2");
  emit({ kind: "failed", member: restarted });
  assert.equal(servers.rackOf("b"), "west");

  emit({ kind: "reap", member: restarted });
  assert.equal(servers.rackOf("b"), undefined);
  assert.equal(listings, 1);
});
