/** `serf leave` at the port for Serf's tools. `test/system/interop/serf.system.ts` tests it with Serf's own program. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { decodeMulti, encode } from "@msgpack/msgpack";
import { until } from "../../../test/support/memberships.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { PROFILES } from "#cluster/gossip";
import { startAgent } from "../start.ts";

test("on serf leave, a server leaves gossip, answers the tool and closes", async (t) => {
  const folder = makeFolder(t);
  const settings = { rpcPort: 0, bindAddr: "127.0.0.1:0", fsync: "relaxed" } as const;
  const options = { gossipProfile: PROFILES.local };
  await using stays = await startAgent(
    { ...settings, dataDir: join(folder, "a"), nodeName: "a" },
    options,
  );
  let listens: (port: number) => void = () => undefined;
  const port = new Promise<number>((resolve) => (listens = resolve));
  const write = (text: string, done?: () => void): boolean => {
    const found = /"address":"127\.0\.0\.1:(\d+)","event":"gossip\.serf-rpc"/.exec(text);
    if (found !== null) listens(Number(found[1]));
    done?.();
    return true;
  };
  await using agent = await startAgent(
    {
      ...settings,
      dataDir: join(folder, "b"),
      nodeName: "b",
      logFormat: "json",
      startJoinAddrs: [stays.gossipAddress],
      serfRpcAddr: "127.0.0.1:0",
    },
    { ...options, logs: { write, writableLength: 0 } },
  );
  for (const { membership } of [stays, agent]) {
    await until(membership, () => membership.members().length === 2);
  }
  const seen: string[] = [];
  const left = new Promise<void>((resolve) => {
    stays.membership.subscribe((event) => {
      if (!("member" in event) || event.member.name !== "b") return;
      seen.push(event.kind);
      if (event.kind === "leave" || event.kind === "failed") resolve();
    });
  });
  const socket = connect(await port, "127.0.0.1");
  const closed = once(socket, "close");
  const chunks: Buffer[] = [];
  socket.on("data", (chunk) => chunks.push(chunk));
  for (const value of [
    { Command: "handshake", Seq: 0 },
    { Version: 1 },
    { Command: "leave", Seq: 1 },
  ]) {
    socket.write(encode(value));
  }
  await Promise.all([closed, left, agent.whenClosing]);
  assert.deepEqual(
    [...decodeMulti(Buffer.concat(chunks))],
    [
      { Error: "", Seq: 0 },
      { Error: "", Seq: 1 },
    ],
  );
  assert.equal(seen.at(-1), "leave");
  await agent.close();
  await assert.rejects(fetch(`http://${agent.rpcAddress}/healthz`));
});
