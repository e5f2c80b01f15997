/** Rules for the state of a member (SWIM, section 4.2), one message at a time. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { VERSIONS } from "../index.ts";
import { addressOf, alive, dead, Lone, metaOf, pushPull, row, suspect } from "../testing/lone.ts";

const elsewhere = addressOf(2, 1234);

describe("alive", () => {
  test("a new member joins, and the message is forwarded", () => {
    const a = new Lone("b");
    a.hear(alive("c"));
    assert.deepEqual(a.story(), ["join c"]);
    assert.equal(a.status("c"), "alive");
    a.run(400);
    assert.ok(a.sentOf("alive").some(({ name }) => name === "c"));
  });

  test("a message that is not newer changes nothing and is not forwarded", () => {
    const a = new Lone("b");
    a.run(20_000);
    a.clear();
    a.hear(alive("b", 1, { meta: metaOf({ role: "other" }) }));
    a.run(400);
    assert.deepEqual(a.story(), []);
    assert.equal(a.sentOf("alive").length, 0);
  });

  test("a higher incarnation updates the tags", () => {
    const a = new Lone("b");
    a.hear(alive("b", 2, { meta: metaOf({ role: "other" }) }));
    assert.deepEqual(a.story(), ["update b"]);
    assert.equal(a.gossip.members()[1]?.tags["role"], "other");
  });

  test("another address for the name of a living member is a conflict, reported once a second", () => {
    const a = new Lone("b");
    for (let count = 0; count < 10; count++) a.hear(alive("b", 9, { address: elsewhere }));
    assert.equal(a.counts.get("address_conflict"), 10);
    assert.deepEqual(a.story(), ["conflict b"]);
    assert.equal(a.gossip.member("b")?.address.port, 7946);
    a.hear(suspect("b", 1), alive("b", 9, { address: elsewhere }));
    assert.equal(a.gossip.member("b")?.address.port, 7946, "a suspect may be alive");
  });

  test("a failed member returns from another address with a higher incarnation", () => {
    const a = new Lone("b");
    a.hear(dead("b", 4, "x"), alive("b", 5, { address: elsewhere }));
    assert.equal(a.gossip.member("b")?.address.port, 1234);
    assert.deepEqual(a.story(), ["failed b", "join b"]);
    a.run(400);
    const told = a.sentOf("alive").find(({ name }) => name === "b");
    assert.deepEqual([told?.incarnation, told?.address.port], [5, 1234]);
  });

  test("a member that left returns the same way; an outdated claim is refused and answered", () => {
    for (const from of ["b", "x"]) {
      const a = new Lone("b", "c");
      a.hear(dead("b", 4, from));
      a.runWithAcks(5_000);
      a.clear();
      for (const incarnation of [1, 4]) a.hear(alive("b", incarnation, { address: elsewhere }));
      assert.deepEqual(a.story(), []);
      const answers = a.sent.filter(({ to }) => to === "10.0.0.2:1234");
      assert.equal(answers.length, 1, "at most one answer per second");
      const by = from === "b" ? "b" : "a";
      assert.deepEqual(answers[0]?.message, dead("b", 4, by));
      a.hear(alive("b", 5, { address: elsewhere }));
      assert.equal(a.gossip.member("b")?.address.port, 1234);
    }
  });

  test("an earlier claimant of a name is notified as soon as the owner is dead", () => {
    const a = new Lone("b", "c");
    a.hear(alive("b", 3, { address: elsewhere }));
    a.clear();
    a.hear(dead("b", 2, "x"));
    const told = a.sent.filter(({ to }) => to === "10.0.0.2:1234");
    assert.ok(told.some(({ message }) => message.kind === "dead" && message.incarnation === 2));
  });

  test("an IPv4 address in 4 bytes equals the same address in 16 bytes", () => {
    const a = new Lone("b");
    const ip = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 10, 0, 0, 2);
    a.hear(alive("b", 2, { address: { ip, port: 7946 } }));
    assert.equal(a.counts.get("address_conflict"), undefined);
    assert.equal(a.gossip.member("b")?.address.ip.length, 16);
  });

  test("an IPv4 address in 16 bytes is kept unchanged", () => {
    const a = new Lone();
    const ip = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 10, 0, 0, 2);
    a.hear(alive("b", 1, { address: { ip, port: 7946 } }));
    a.run(400);
    assert.deepEqual(a.sentOf("alive").find(({ name }) => name === "b")?.address.ip, ip);
  });
});

describe("suspect and dead", () => {
  test("a suspect refutes in time with its next incarnation", () => {
    const a = new Lone("b", "c", "d");
    a.hear(suspect("b"));
    a.hear(alive("b", 2));
    a.runWithAcks(60_000);
    assert.deepEqual(a.story(), ["suspected b"]);
    assert.equal(a.status("b"), "alive");
  });

  test("a suspicion with an older incarnation, or of an unknown member, is ignored", () => {
    const a = new Lone("b");
    a.hear(alive("b", 5));
    a.clear();
    a.hear(suspect("b", 4), dead("b", 4), suspect("z"), dead("z"));
    assert.deepEqual(a.story(), []);
  });

  test("a suspicion is longest without confirmations, and shortest with two or without other members", () => {
    const lasts = (others: readonly string[], confirmers: readonly string[]): number => {
      const a = new Lone(...others);
      a.hear(suspect("b", 1, "x"), ...confirmers.map((from) => suspect("b", 1, from)));
      let ms = 0;
      while (a.status("b") === "alive" && ms < 60_000) {
        a.runWithAcks(10);
        ms += 10;
      }
      return ms;
    };
    assert.equal(lasts(["b", "c", "d"], []), 24_000);
    assert.equal(lasts(["b", "c", "d"], ["x", "x"]), 24_000);
    assert.equal(lasts(["b", "c", "d"], ["y"]), 11_390);
    assert.equal(lasts(["b", "c", "d"], ["y", "z"]), 4_000);
    assert.equal(lasts(["b", "c"], []), 4_000);
  });

  test("each new confirmation is forwarded once", () => {
    const a = new Lone("b", "c", "d");
    a.run(10_000);
    a.clear();
    a.hear(suspect("b", 1, "x"));
    a.run(200);
    a.hear(suspect("b", 1, "y"), suspect("b", 1, "y"));
    a.run(200);
    assert.ok(a.sentOf("suspect").some(({ from }) => from === "y"));
  });

  test("a new suspicion after a missed refutation starts with the full duration", () => {
    const a = new Lone("b", "c", "d");
    a.hear(suspect("b", 1, "x"), suspect("b", 1, "y"));
    a.runWithAcks(3_000);
    a.hear(suspect("b", 2, "z"));
    a.runWithAcks(20_000);
    assert.equal(a.status("b"), "alive");
    a.runWithAcks(4_010);
    assert.equal(a.status("b"), "failed");
  });

  test("a late confirmation that shortens the suspicion below the elapsed time ends it at once", () => {
    const a = new Lone("b", "c", "d");
    a.hear(suspect("b", 1, "x"));
    a.runWithAcks(20_000);
    a.hear(suspect("b", 1, "y"));
    assert.equal(a.status("b"), "failed");
  });

  test("a suspect is pinged again before it is declared dead, and may refute", () => {
    const a = new Lone("b", "c", "d");
    a.hear(suspect("b", 1, "x"), suspect("b", 1, "y"), suspect("b", 1, "z"));
    a.runWithAcks(1_900);
    a.clear();
    a.run(1_700);
    const asked = a.sent.filter(
      ({ to, message }) =>
        to === "10.0.0.2:7946" && message.kind === "suspect" && message.from === "a",
    );
    assert.ok(asked.length >= 4, String(asked.length));
    a.hear(alive("b", 2));
    a.runWithAcks(5_000);
    assert.equal(a.status("b"), "alive");
  });

  test("an old death message about this member is answered with its alive message, one at a time", () => {
    const a = new Lone("b", "c");
    a.hear(suspect("a", 1));
    a.runWithAcks(5_000);
    a.clear();
    a.hear(dead("a", 1));
    a.run(400);
    assert.ok(a.sentOf("alive").some(({ name, incarnation }) => name === "a" && incarnation === 2));
    assert.equal(a.gossip.status().incarnation, 2);
  });

  test("a dead member returns only with a higher incarnation", () => {
    const a = new Lone("b");
    a.hear(dead("b", 3), alive("b", 3), suspect("b", 9));
    assert.equal(a.status("b"), "failed");
    a.hear(alive("b", 4));
    assert.equal(a.status("b"), "alive");
    assert.deepEqual(a.story(), ["failed b", "join b"]);
  });

  test("dead members receive gossip for a limited time", () => {
    const a = new Lone("b");
    a.hear(dead("b"));
    a.run(400);
    assert.ok(a.sent.some(({ to, message }) => to === "10.0.0.2:7946" && message.kind === "dead"));
    a.run(40_000);
    a.clear();
    a.hear(alive("c"));
    a.run(2_000);
    assert.ok(!a.sent.some(({ to }) => to === "10.0.0.2:7946"));
  });
});

describe("messages about this member", () => {
  test("each suspicion or death message is refuted with a higher incarnation", () => {
    for (const accusation of [suspect, dead]) {
      const a = new Lone("b");
      a.hear(accusation("a", 1));
      a.hear(accusation("a", 1), accusation("a", 1));
      assert.equal(a.gossip.status().incarnation, 2);
      assert.equal(a.gossip.status().healthScore, 1);
      a.run(400);
      assert.equal(a.sentOf("alive").find(({ name }) => name === "a")?.incarnation, 2);
      assert.equal(a.status("a"), "alive");
    }
  });

  test("the refutation exceeds any accepted incarnation", () => {
    const a = new Lone("b");
    a.hear(suspect("a", 700));
    assert.equal(a.gossip.status().incarnation, 701);
  });

  test("after a restart, this member exceeds the incarnation of its earlier run", () => {
    for (const state of ["left", "suspect", "dead"] as const) {
      const a = new Lone();
      a.act((gossip) => gossip.join(addressOf(2)));
      const reply = pushPull([row("a", state, 7), row("b", "alive")]);
      a.act((gossip) => {
        gossip.step({
          kind: "stream-reply",
          stream: a.streams[0]?.stream ?? 0,
          message: reply,
        });
      });
      assert.equal(a.gossip.status().incarnation, 8, state);
      a.run(400);
      assert.ok(
        a.sentOf("alive").some(({ name, incarnation }) => name === "a" && incarnation === 8),
      );
    }
  });

  test("its own message returning is ignored; one with other tags is refuted", () => {
    const a = new Lone("b");
    const own = alive("a", 1);
    a.hear(own, own);
    assert.equal(a.counts.get("refuted"), undefined);
    a.hear({ ...own, meta: metaOf({ role: "old" }) });
    assert.equal(a.gossip.status().incarnation, 2);
    a.hear({ ...own, incarnation: 9, versions: VERSIONS });
    assert.equal(a.gossip.status().incarnation, 10);
  });

  test("new tags are announced with a new incarnation", () => {
    const a = new Lone("b");
    a.act((gossip) => gossip.setTags({ role: "new" }));
    a.run(400);
    const told = a.sentOf("alive").find(({ incarnation }) => incarnation === 2);
    assert.deepEqual(told?.meta, metaOf({ role: "new" }));
    assert.deepEqual(a.story(), ["update a"]);
  });
});

describe("members that left", () => {
  const leave = (a: Lone, name: string): void => {
    a.hearSerf({ kind: "leave-intent", time: 5, name, prune: false });
    a.hear(dead(name, 1, name));
  };

  test("an intent and a final message are a leave; only the message is a failure; after only an intent, the member is leaving", () => {
    const a = new Lone("b", "c", "d");
    leave(a, "b");
    a.hear(dead("c", 1, "c"));
    a.hearSerf({ kind: "leave-intent", time: 6, name: "d", prune: false });
    assert.deepEqual(
      ["b", "c", "d"].map((name) => a.status(name)),
      ["left", "failed", "leaving"],
    );
    a.hear(dead("d", 1, "x"));
    assert.equal(a.status("d"), "left");
  });

  test("outdated alive messages do not revive them, however late they arrive", () => {
    const a = new Lone("b", "c");
    leave(a, "b");
    for (const seconds of [10, 100, 10_000]) {
      a.runWithAcks(seconds * 1_000);
      a.push(pushPull([row("b", "alive", 1)]));
      a.hear(alive("b", 1));
      assert.equal(a.status("b"), "left");
    }
    assert.deepEqual(a.story(), ["leave b"]);
  });

  test("a returning member with a low incarnation receives the required one and is then accepted", () => {
    const a = new Lone("b", "c");
    leave(a, "b");
    a.runWithAcks(100_000);
    a.clear();
    a.hear(alive("b", 1), alive("b", 1));
    const told = a.sent.filter(({ to }) => to === "10.0.0.2:7946");
    assert.deepEqual(
      told.map(({ message }) => message).filter(({ kind }) => kind === "dead"),
      [dead("b", 1, "b")],
    );
    a.hear(alive("b", 2));
    assert.equal(a.status("b"), "alive");
  });

  test("they are removed after a day", () => {
    const a = new Lone("b");
    leave(a, "b");
    a.skip(86_500_000);
    a.run(10);
    assert.deepEqual(a.story(), ["leave b", "reap b"]);
    assert.equal(a.status("b"), undefined);
    assert.deepEqual(
      a.push(pushPull([]))?.members.map(({ name }) => name),
      ["a"],
    );
  });
});
