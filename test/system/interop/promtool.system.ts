/** Checks the exported metrics and the alerting rules with Prometheus' own tool. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { root } from "../../support/root.ts";
import { AgentProcess } from "../support/agent.ts";

const RULES = join(root, "deploy", "prometheus-rules.yaml");
const hasPromtool = skipUnless(commandExists("promtool"), "the program promtool");

function promtool(args: readonly string[], input = ""): { status: number | null; said: string } {
  const { status, stdout, stderr } = spawnSync("promtool", args, { input, encoding: "utf8" });
  return { status, said: stdout + stderr };
}

describe("promtool", hasPromtool, () => {
  test("accepts the text of /metrics", async (t) => {
    const agent = new AgentProcess({ dataDir: join(makeFolder(t), "data") });
    const address = await agent.ready;
    try {
      await using client = connect(address);
      for (let n = 0; n < 10; n++) await client.produce({ value: Buffer.from("x") });
      await client.read(3);
      await assert.rejects(client.read(99));
      const metrics = await (await fetch(`http://${address}/metrics`)).text();
      assert.match(metrics, /^proglog_appended_records_total 10$/m);
      // `increase` does not see the first event of a series that begins with it.
      assert.match(metrics, /^proglog_log_merge_proofs_failed_total 0$/m);
      assert.deepEqual(promtool(["check", "metrics"], metrics), { status: 0, said: "" });
    } finally {
      agent.signal("SIGTERM");
      await agent.ended;
    }
  });

  test("rejects invalid text", () => {
    const { status } = promtool(["check", "metrics"], "# TYPE things counter\nthings 1\n");
    assert.notEqual(status, 0);
  });

  test("accepts the rules", () => {
    const { status, said } = promtool(["check", "rules", RULES]);
    assert.equal(status, 0, said);
    assert.match(said, /SUCCESS: \d+ rules found/);
  });

  test("the expected alerts fire for a series, and no others", (t) => {
    const file = join(makeFolder(t), "rules.test.json");
    writeFileSync(file, JSON.stringify(rulesTest()));
    const { status, said } = promtool(["test", "rules", file]);
    assert.equal(status, 0, said);
  });
});

interface Expected {
  readonly exp_labels: Readonly<Record<string, string>>;
  readonly exp_annotations: Readonly<Record<string, string>>;
}

/**
 * An hour of two servers: one is healthy; the other fails one call in ten, and its disk fills up. Two of
 * five consumer groups do not catch up, one has a stuck record, one has dead letters, and one table is nearly full.
 * A transaction stays open; in another cluster, only a server that is behind shows one.
 * Of four other clusters with an archive, one cannot write it, and the leader of one has none.
 */
function rulesTest(): unknown {
  const well = 'instance="well",job="proglog"';
  const ill = 'instance="ill",job="proglog"';
  const steady = (value: number): string => `${value}x60`;
  const series = (name: string, values: string): unknown => ({ series: name, values });
  const alert = (alertname: string, expected: readonly Expected[]): unknown => ({
    eval_time: "30m",
    alertname,
    exp_alerts: expected,
  });
  const gaugeOf = (name: string, group: string): string =>
    `proglog_consumer_group_${name}{${well},group="${group}",topic="orders"}`;
  const lagOf = (group: string): string => gaugeOf("lag_records", group);
  const about = (group: string, text: string): Expected => ({
    exp_labels: { severity: "warning", job: "proglog", group, topic: "orders" },
    exp_annotations: { summary: `The consumer group ${group} ${text}` },
  });
  /** `records`: the lowest lag of the last five minutes. */
  const behind = (group: string, records: number): Expected =>
    about(group, `is ${records} records behind in orders and is not catching up`);
  const archiveOf = (name: string, job: string): string =>
    `proglog_archive_${name}_seconds{instance="well",job="${job}"}`;
  const ofJob = (job: string, summary: string): Expected => ({
    exp_labels: { severity: "warning", job },
    exp_annotations: { summary },
  });
  const severity = (word: string, job = "proglog"): Record<string, string> => ({
    severity: word,
    instance: "ill",
    job,
  });
  const ofIll = (word: string, summary: string): Expected => ({
    exp_labels: severity(word),
    exp_annotations: { summary },
  });
  return {
    rule_files: [RULES],
    evaluation_interval: "1m",
    tests: [
      {
        interval: "1m",
        input_series: [
          series(`up{${well}}`, steady(1)),
          series(`up{${ill}}`, steady(1)),
          series(`proglog_ready{${well}}`, steady(1)),
          series(`proglog_ready{${ill}}`, steady(0)),
          series(`proglog_leader{${well}}`, steady(1)),
          series(`proglog_leader{${ill}}`, steady(0)),
          series(`proglog_calls_total{${well},code="OK"}`, "0+600x60"),
          series(`proglog_calls_total{${ill},code="OK"}`, "0+540x60"),
          series(`proglog_calls_total{${ill},code="INTERNAL"}`, "0+60x60"),
          series(`proglog_log_free_bytes{${well}}`, "100000000000x60"),
          series(`proglog_log_free_bytes{${ill}}`, "20000000000-500000000x60"),
          // One fsync in ten is slow on both, but on the first only while its event loop is blocked.
          ...[well, ill].flatMap((server) => [
            series(`proglog_log_fsync_duration_seconds_bucket{${server},le="0.25"}`, "0+90x60"),
            series(`proglog_log_fsync_duration_seconds_bucket{${server},le="0.5"}`, "0+100x60"),
            series(`proglog_log_fsync_duration_seconds_bucket{${server},le="+Inf"}`, "0+100x60"),
            series(`proglog_log_fsync_duration_seconds_count{${server}}`, "0+100x60"),
          ]),
          series(`proglog_event_loop_blocks_total{${well}}`, "0+12x60"),
          series(`proglog_event_loop_blocks_total{${ill}}`, steady(0)),
          series(lagOf("stopped"), steady(7)),
          series(lagOf("slow"), "0+10x60"),
          series(lagOf("idle"), steady(0)),
          series(lagOf("working"), Array.from({ length: 61 }, (_, at) => 5 + (at % 3)).join(" ")),
          series(lagOf("faster"), "6000-10x60"),
          series(gaugeOf("oldest_age_seconds", "stopped"), "0+60x60"),
          series(gaugeOf("oldest_age_seconds", "working"), steady(510)),
          series(gaugeOf("dead_records", "slow"), steady(3)),
          series(gaugeOf("dead_records", "working"), "3x20 0x40"),
          series(`proglog_compaction_oldest_due_seconds{${well}}`, steady(7200)),
          series(`proglog_compaction_oldest_due_seconds{${ill}}`, steady(0)),
          series('proglog_compaction_round_cancellations{job="healthy"}', steady(2)),
          series('proglog_compaction_round_cancellations{job="failing"}', steady(3)),
          series('proglog_compaction_oldest_due_seconds{job="restarting"}', "7200x26 0 7200x30"),
          series('proglog_term{job="restarting"}', "1x5 2x5 3x5 4x8 5x30"),
          series('proglog_term{job="healthy"}', "1+1x60"),
          series('proglog_log_oldest_pending_erasure_seconds{job="healthy"}', "0x20 7200x10 0x30"),
          series(
            'proglog_log_oldest_pending_erasure_seconds{job="restarting"}',
            "7200x26 0 7200x30",
          ),
          series('proglog_archive_oldest_pending_erasure_seconds{job="failing"}', steady(7200)),
          series(`proglog_transaction_oldest_age_seconds{${well}}`, steady(180)),
          series(`proglog_transaction_oldest_age_seconds{${ill}}`, steady(180)),
          series('proglog_transaction_oldest_age_seconds{instance="well",job="cut"}', steady(0)),
          series('proglog_transaction_oldest_age_seconds{instance="ill",job="cut"}', "0+60x60"),
          series(`proglog_table_used_ratio{${well},table="partitions"}`, steady(0.85)),
          series(`proglog_table_used_ratio{${ill},table="partitions"}`, steady(0.8)),
          series(`proglog_table_used_ratio{${well},table="group_offsets"}`, steady(0.79)),
          series(`proglog_consumer_state_damaged{${well}}`, steady(1)),
          series('proglog_consumer_state_damaged{job="healthy"}', steady(0)),
          series(`proglog_limit_reached_total{${ill},limit="calls"}`, "0+3x60"),
          series(`proglog_limit_reached_total{${well},limit="calls"}`, "0x27 500x33"),
          series(archiveOf("interval", "healthy"), steady(1)),
          series(archiveOf("lag", "healthy"), steady(1.2)),
          series(archiveOf("interval", "hourly"), steady(3_600)),
          series(archiveOf("lag", "hourly"), steady(3_000)),
          series(archiveOf("interval", "failing"), steady(1)),
          series(archiveOf("lag", "failing"), "0+60x60"),
          series(archiveOf("interval", "mixed"), steady(1)),
          series('proglog_archive_damaged_objects{job="healthy"}', "0x20 1x5 0x35"),
          series('proglog_archive_damaged_objects{job="failing"}', steady(2)),
          series('proglog_archive_failing{job="healthy",task="scrub"}', "0x20 1x40"),
          series('proglog_archive_failing{job="failing",task="tail"}', steady(1)),
          series('proglog_archive_failing{job="failing",task="maintenance"}', steady(1)),
          series(`proglog_log_merge_proofs_failed_total{${well}}`, steady(0)),
          series(`proglog_log_merge_proofs_failed_total{${ill}}`, "0x5 1x55"),
          ...[well, ill].map((of) => series(`proglog_memory_limit_bytes{${of}}`, steady(100))),
          series(`proglog_memory_used_bytes{${well}}`, steady(89)),
          series(`proglog_memory_used_bytes{${ill}}`, "50x26 95 50x32"),
          series(`proglog_tiering_lost_segments{${well}}`, steady(0)),
          series(`proglog_tiering_lost_segments{${ill}}`, steady(2)),
          series(`proglog_jwt_keys_reload_failed{${well}}`, "0x27 1x33"),
          series(`proglog_jwt_keys_reload_failed{${ill}}`, steady(1)),
          series(`proglog_tiering_failed_fetches_total{${well}}`, "0x27 5x33"),
          series(`proglog_tiering_failed_fetches_total{${ill}}`, "0+3x60"),
          series(`proglog_tiering_limit_bytes{${well}}`, steady(0)),
          series(`proglog_tiering_limit_bytes{${ill}}`, steady(100)),
          ...[well, ill].map((of) => series(`proglog_tiering_local_bytes{${of}}`, steady(200))),
        ],
        alert_rule_test: [
          alert("ProglogFsyncSlow", [
            {
              exp_labels: { severity: "warning", instance: "ill" },
              exp_annotations: { summary: "An fsync on ill takes 475ms" },
            },
          ]),
          alert("ProglogMemoryNearLimit", [
            ofIll("warning", "ill has used 95% of its memory limit"),
          ]),
          alert("ProglogJwtKeysStale", [
            ofIll(
              "warning",
              "ill cannot refresh its JWT keys, so it misses new and withdrawn keys",
            ),
          ]),
          alert("ProglogColdRecordsLost", [
            ofIll("critical", "The archive has lost records of 2 cold segments of ill"),
          ]),
          alert("ProglogMergeProofFailed", [
            ofIll("critical", "ill has discarded a new segment or pack that lacked a live record"),
          ]),
          alert("ProglogFetchesFailing", [
            ofIll("warning", "ill cannot fetch cold records from the archive"),
          ]),
          alert("ProglogAboveLocalBytes", [
            ofIll("warning", "ill keeps much more than local-bytes on its disk"),
          ]),
          alert("ProglogArchiveBehind", [
            ofJob("failing", "The archive of failing is behind by 30m 0s"),
          ]),
          alert("ProglogArchiveNotWritten", [
            ofJob("mixed", "mixed has an archive, but no leader is writing to it"),
          ]),
          alert("ProglogArchiveDamaged", [
            {
              exp_labels: { severity: "critical", job: "failing" },
              exp_annotations: {
                summary: "The archive of failing has 2 missing or damaged objects",
              },
            },
          ]),
          alert("ProglogArchiveMaintenanceFailing", [
            {
              exp_labels: { severity: "warning", job: "failing", task: "maintenance" },
              exp_annotations: {
                summary: "The archive maintenance task of failing keeps failing",
              },
            },
          ]),
          alert("ProglogConsumerStateDamaged", [
            {
              exp_labels: { severity: "critical", job: "proglog" },
              exp_annotations: {
                summary:
                  "The leader of proglog cannot read consumer state, so consumers receive no records",
              },
            },
          ]),
          alert("ProglogLimitReached", [
            {
              exp_labels: { ...severity("warning"), limit: "calls" },
              exp_annotations: { summary: "ill keeps reaching its calls limit" },
            },
          ]),
          alert("ProglogDown", []),
          alert("ProglogNoLeader", []),
          alert("ProglogConsumerGroupBehind", [behind("stopped", 7), behind("slow", 250)]),
          alert("ProglogConsumerStuck", [
            about("stopped", "has been stuck on a record in orders for 30m 0s"),
          ]),
          alert("ProglogCompactionBehind", [
            ofJob("proglog", "A partition has waited 2h 0m 0s for compaction, and keeps growing"),
            ofJob(
              "restarting",
              "A partition has waited 2h 0m 0s for compaction, and keeps growing",
            ),
          ]),
          alert(
            "ProglogCompactionCancelled",
            ["failing", "restarting"].map((job) =>
              ofJob(job, `A compaction round in ${job} keeps being cancelled before it finishes`),
            ),
          ),
          alert(
            "ProglogErasureOverdue",
            ["failing", "restarting"].map((job) =>
              ofJob(job, `${job} still stores records that were erased 2h 0m 0s ago`),
            ),
          ),
          alert("ProglogTransactionOpen", [
            ofJob("proglog", "A transaction has been open for 3m 0s and is blocking readers"),
          ]),
          alert("ProglogConsumerDeadLetters", [
            about("slow", "has 3 records in its dead-letter queue for orders"),
          ]),
          alert("ProglogTableNearlyFull", [
            {
              exp_labels: { severity: "warning", job: "proglog", table: "partitions" },
              exp_annotations: { summary: "85% of the partitions table in proglog is in use" },
            },
          ]),
          alert("ProglogNotReady", [
            {
              exp_labels: severity("critical"),
              exp_annotations: {
                summary: "ill is running but not ready",
              },
            },
          ]),
          alert("ProglogServerErrors", [
            {
              exp_labels: { severity: "warning", instance: "ill" },
              exp_annotations: { summary: "10% of calls to ill are failing" },
            },
          ]),
          alert("ProglogDiskFillsUp", [
            {
              exp_labels: severity("warning"),
              exp_annotations: {
                summary: "The disk of ill is full or filling up; a full disk rejects appends",
              },
            },
          ]),
        ],
      },
    ],
  };
}
