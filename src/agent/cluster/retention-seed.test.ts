/** How a new log gets its retention from the settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hearing } from "../../../test/support/heard.ts";
import { startServer } from "../../../test/support/server.ts";
import type { Replica, RetentionRule } from "#cluster/replica";
import { seedRetention } from "./retention-seed.ts";

const WANTED = { retentionBytes: 0, retentionMs: 60_000 };

/** A follower with an empty log. */
class Follower {
  isLeading = false;
  readonly status = { lastIndex: 0 };
  readonly levels = { current: 0 };
  readonly retention = {
    rule: { retentionBytes: 0, retentionMs: 0 },
    set(rule: RetentionRule): Promise<void> {
      this.rule = rule;
      return Promise.resolve();
    },
  };
  readonly #listeners = new Set<() => void>();

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Makes it the leader of a log with this many entries. */
  leads(lastIndex: number): void {
    this.isLeading = true;
    this.status.lastIndex = lastIndex;
    for (const listener of this.#listeners) listener();
  }
}

test("the first leader of a log sets the retention of its settings", async () => {
  const follower = new Follower();
  await seedRetention(follower as unknown as Replica, WANTED, hearing().observer);
  follower.leads(1);
  assert.deepEqual(follower.retention.rule, WANTED);
});

test("a new server sets the retention, although its log already has the feature level", async (t) => {
  const { replica } = await startServer(t, { retentionMs: WANTED.retentionMs });
  assert.deepEqual(replica.retention.rule, WANTED);
});

test("if the first leader crashed before that, the next one logs that its settings are ignored", async () => {
  const follower = new Follower();
  const heard = hearing();
  await seedRetention(follower as unknown as Replica, WANTED, heard.observer);
  const told = heard.told("retention.settings-ignored");
  follower.leads(2);
  assert.equal((await told).fields["retention_ms"], 0);
  assert.equal(follower.retention.rule.retentionMs, 0);
});
