/** `proglog cluster finalize`, its method, and what the status says about an upgrade. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { FEATURE_LEVEL_MAX, oldestReleaseFor } from "../../src/base/index.ts";
import type { Observer } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { hearing } from "../support/heard.ts";
import { runCli } from "../support/server.ts";

const NEWEST = oldestReleaseFor(FEATURE_LEVEL_MAX);
const NOT_FINALIZED = /^the upgrade is not finalized: run proglog cluster finalize /m;

/** With this base level, the two highest levels stand in for those of later releases. */
const BASE = FEATURE_LEVEL_MAX - 2;

/** Starts an upgraded cluster at level `BASE`, led by `a`. `held` has each server's `feature-level-max`. */
async function unfinalized(
  t: TestContext,
  count: number,
  { observer, held = [] }: { observer?: Observer; held?: (number | undefined)[] } = {},
): Promise<TestCluster> {
  let supportedLevel = BASE;
  const cluster = new TestCluster(t, {
    optionsFor: (at) => ({
      observer,
      version: `9.${at}`,
      release: { baseLevel: BASE, supportedLevel, heldLevel: held[at] },
    }),
  });
  await (await cluster.start(0)).close();
  supportedLevel = FEATURE_LEVEL_MAX;
  for (let at = 0; at < count; at++) await cluster.start(at);
  await cluster.untilVoters(count);
  assert.equal((await cluster.untilLed()).replica.levels.current, BASE);
  return cluster;
}

function finalize({ rpcAddress }: Agent, ...flags: string[]): ReturnType<typeof runCli> {
  return runCli(["cluster", "finalize", "--address", rpcAddress, ...flags]);
}

/** Calls a route, with POST if there is a body. */
async function http(agent: Agent, path: string, body?: object): Promise<Record<string, unknown>> {
  const init = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
  const response = await fetch(`http://${agent.httpAddress ?? ""}${path}`, init);
  return (await response.json()) as Record<string, unknown>;
}

test("the command names the releases that it locks out, needs --yes, and can be repeated", async (t) => {
  const heard = hearing();
  const cluster = await unfinalized(t, 2, { observer: heard.observer });
  const [leader = assert.fail(), follower = assert.fail()] = cluster.agents;
  const status = (): ReturnType<typeof runCli> =>
    runCli(["cluster", "status", "--address", follower.rpcAddress]);
  const before = await status();
  assert.equal(before.code, 0);
  assert.match(before.stdout, /^the oldest release that can open the log is 0\.9\.0$/m);
  assert.match(before.stdout, NOT_FINALIZED);
  assert.doesNotMatch(before.stderr, /finaliz/);

  const lockedOut = /open the log or back it up: 0\.9\.0/;
  const unconfirmed = await finalize(follower);
  assert.deepEqual([unconfirmed.code, unconfirmed.stdout], [78, ""]);
  assert.match(unconfirmed.stderr, lockedOut);
  assert.match(unconfirmed.stderr, /nothing was changed: to confirm, add --yes\n$/);
  assert.equal(leader.replica.levels.current, BASE);

  const confirmed = await finalize(follower, "--yes");
  assert.equal(confirmed.code, 0, confirmed.stderr);
  assert.match(confirmed.stderr, lockedOut);
  assert.match(confirmed.stdout, /^the upgrade is finalized: the log rose from feature level 8 /);
  assert.equal(leader.replica.levels.current, FEATURE_LEVEL_MAX);
  const call = await heard.told("cluster.control", (fields) => fields["confirm"] === "true");
  assert.equal(
    call.fields["levelMax"],
    String(FEATURE_LEVEL_MAX),
    "the announced level is the cap",
  );

  for (const flags of [[], ["--yes"]]) {
    const again = await finalize(follower, ...flags);
    assert.deepEqual([again.code, again.stderr], [0, ""]);
    assert.match(again.stdout, /^the upgrade is already finalized: /);
  }
  const after = (await status()).stdout;
  assert.ok(after.includes(`the oldest release that can open the log is ${NEWEST}\n`), after);
  assert.doesNotMatch(after, NOT_FINALIZED);
});

test("a capped run names the server, and is needed again", async (t) => {
  const levels = [undefined, BASE + 1];
  const cluster = await unfinalized(t, 2, { held: levels });
  const [first = assert.fail(), held = assert.fail()] = cluster.agents;
  const cap = /b caps the level with feature-level-max.*\n.*run proglog cluster finalize again/;
  const { stderr } = await finalize(first);
  const status = await runCli(["cluster", "status", "--address", first.rpcAddress]);
  assert.match(status.stdout, /^a .* 9\.0 +10$/m);
  assert.match(status.stdout, /^b .* 9\.1 +10 \(holds 9\)$/m);
  assert.match(stderr, cap);
  for (const change of ["rose from feature level 8 to 9", "stays at feature level 9"]) {
    const { code, stdout } = await finalize(first, "--yes");
    assert.equal(code, 0);
    assert.ok(stdout.startsWith(`the log ${change}, and needs release 0.9.0 or later\n`), stdout);
    assert.match(stdout, cap);
  }
  assert.equal((await http(first, "/v1/status"))["needs_finalize"], true);

  await held.close();
  levels.pop();
  await cluster.start(1);
  // The leader may not have reconnected yet.
  await until(async () => (await finalize(first)).code === 78, "b responds");
  const result = JSON.parse((await finalize(first, "--yes", "--json")).stdout) as object;
  assert.deepEqual(result, {
    previous_level: 9,
    feature_level: FEATURE_LEVEL_MAX,
    supported_level: FEATURE_LEVEL_MAX,
    oldest_release: NEWEST,
    locked_out_releases: ["0.9.0"],
    capped_by: [],
    dry_run: false,
  });
});

test("the command fails once, and names a server that does not respond", async (t) => {
  const heard = hearing();
  const cluster = await unfinalized(t, 3, { observer: heard.observer });
  const [leader = assert.fail(), follower = assert.fail(), absent] = cluster.agents;
  await absent?.close();
  const { code, stderr } = await finalize(follower, "--yes");
  assert.equal(code, 1);
  assert.match(stderr, /no response from c\b/);
  assert.equal(heard.events.filter(({ event }) => event === "cluster.control").length, 1);
  assert.equal(leader.replica.levels.current, BASE);
});

test("over HTTP and gRPC, only a confirmed call raises the level, and no further than its cap", async (t) => {
  const [agent = assert.fail()] = (await unfinalized(t, 1)).agents;
  const post = (body: object): ReturnType<typeof http> => http(agent, "/v1/cluster/finalize", body);
  await using operator = new ClusterClient(agent.rpcAddress);
  assert.equal((await operator.ask("FinalizeUpgrade", {})).featureLevel, FEATURE_LEVEL_MAX);
  for (const body of [{}, { confirm: false }]) {
    assert.equal((await post(body))["feature_level"], FEATURE_LEVEL_MAX);
  }
  assert.ok("error" in (await post({ confirm: "no" })));
  assert.equal((await post({ confirm: true, level_max: 0 }))["feature_level"], BASE);
  assert.equal(agent.replica.levels.current, BASE);

  assert.deepEqual(await post({ confirm: true, level_max: BASE + 1 }), {
    previous_level: BASE,
    feature_level: BASE + 1,
    supported_level: FEATURE_LEVEL_MAX,
    oldest_release: "0.9.0",
    locked_out_releases: ["0.9.0"],
    capped_by: [],
    dry_run: false,
  });
  const status = await http(agent, "/v1/status");
  assert.deepEqual([status["oldest_release"], status["needs_finalize"]], ["0.9.0", true]);
  assert.doesNotMatch(JSON.stringify(status["warnings"]), /finaliz|level/);
  await operator.ask("FinalizeUpgrade", { confirm: true });
  assert.equal((await http(agent, "/v1/status"))["needs_finalize"], false);
});

test("a new cluster needs no command, and admits a server that holds a lower level", async (t) => {
  const heard = hearing();
  const cluster = await startCluster(t, 2, {
    optionsFor: (at) => ({
      observer: heard.observer,
      release: { baseLevel: BASE, heldLevel: at === 1 ? BASE : undefined },
    }),
  });
  const status = await http(await cluster.untilLed(), "/v1/status");
  assert.deepEqual([status["feature_level"], status["needs_finalize"]], [FEATURE_LEVEL_MAX, false]);
  await cluster.agents[1]?.close();
  await cluster.start(1);
  await heard.told("log.level-above-setting");
});
