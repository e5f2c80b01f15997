import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { hrTime } from "@opentelemetry/core";
import { emptyResource } from "@opentelemetry/resources";
import * as baseLimits from "../../base/limits.ts";
import { prometheusText, resourceMetrics } from "./metric-data.ts";
import { Registry } from "./registry.ts";

function textOf(registry: Registry): string {
  return prometheusText(resourceMetrics(registry.collect(), emptyResource(), hrTime()));
}

describe("metrics", () => {
  test("each name of a client has its own series, in one line of printable text", () => {
    const names = [
      ...['a"} 1\nproglog_ready 0', "a\\", "a\\n", "a\n", "a\r", "a\r\n", "a\t", "a\u0000"],
      ...[
        "\u001b[2J",
        "\\u001b[2J",
        "\\\u001b[2J",
        "\\u005cu001b[2J",
        "\u007f\u009b",
        "\u202e\u2028",
      ],
      ...["a\ud83d", "a\ud83e", "a\ufffd", "a\\ud83d", "é 🍏"],
    ];
    const registry = new Registry();
    for (const [at, group] of names.entries()) registry.gauge("lag", at, { group });
    const text = Buffer.from(textOf(registry)).toString();
    assert.doesNotMatch(text, /(?!\n)[\p{Cc}\p{Zl}\p{Bidi_Control}]/u);
    const samples = text.matchAll(/^proglog_lag\{group=("(?:[^"\\]|\\["\\n])*")\} \d+$/gm);
    const labels = Array.from(samples, ([, quoted = ""]) => JSON.parse(quoted) as string);
    const unescaped = (label: string): string =>
      label.replace(/\\u[\da-f]{4}/g, (escape) => JSON.parse(`"${escape}"`) as string);
    assert.deepEqual(labels.map(unescaped), names);
    assert.deepEqual([labels[2], labels.at(-1)], ["a\\n", "é 🍏"]);
    for (const group of names) registry.gauge("lag", undefined, { group });
    assert.doesNotMatch(textOf(registry), /proglog_lag/);
  });

  test("counters add, gauges are set, histograms count in buckets", () => {
    const registry = new Registry();
    registry.count("things_total", 2);
    registry.count("things_total");
    registry.gauge("level", 4);
    registry.gauge("level", 3);
    for (const seconds of [0.0001, 0.003, 99]) registry.measure("thing_seconds", seconds);
    const text = textOf(registry);
    assert.match(text, /^proglog_things_total 3$/m);
    assert.match(text, /^# TYPE proglog_things_total counter$/m);
    assert.match(text, /^proglog_level 3$/m);
    assert.match(text, /^proglog_thing_seconds_bucket\{le="0.0001"\} 1$/m);
    assert.match(text, /^proglog_thing_seconds_bucket\{le="0.005"\} 2$/m);
    assert.match(text, /^proglog_thing_seconds_bucket\{le="10"\} 2$/m);
    assert.match(text, /^proglog_thing_seconds_bucket\{le="\+Inf"\} 3$/m);
    assert.match(text, /^proglog_thing_seconds_count 3$/m);
    assert.match(text, /^proglog_thing_seconds_sum 99\.0031$/m);
  });

  test("a known counter starts at 0", () => {
    assert.match(textOf(new Registry()), /^proglog_appended_records_total 0$/m);
  });

  test("equal labels are the same series, even in different objects", () => {
    const registry = new Registry();
    const kept = { from: "memory" };
    registry.count("reads_total", 1, kept);
    registry.count("reads_total", 1, kept);
    registry.count("reads_total", 1, { from: "memory" });
    assert.match(textOf(registry), /^proglog_reads_total\{from="memory"\} 3$/m);
  });

  test("label values are escaped", () => {
    const registry = new Registry();
    registry.gauge("level", 1, { name: 'a"} 7\n# HELP evil\\' });
    assert.match(textOf(registry), /^proglog_level\{name="a\\"\} 7\\n# HELP evil\\\\"\} 1$/m);
  });

  test("a gauge can be removed", () => {
    const registry = new Registry();
    registry.gauge("peer_lag", 5, { peer: "b" });
    registry.gauge("peer_lag", undefined, { peer: "b" });
    assert.doesNotMatch(textOf(registry), /peer_lag/);
  });

  test("the number of series is limited: further ones share a series", () => {
    const registry = new Registry();
    const extra = 50;
    for (let n = 0; n < baseLimits.metricSeriesMax + extra; n++) {
      registry.count("reads_total", 1, { from: `place-${n}` });
    }
    const lines = textOf(registry).match(/^proglog_reads_total\{/gm) ?? [];
    assert.equal(lines.length, baseLimits.metricSeriesMax + 1);
    assert.match(textOf(registry), new RegExp(`\\{from="other"\\} ${extra}$`, "m"));
  });

  test("values that are computed on demand are updated before each collection", () => {
    const registry = new Registry();
    let level = 0;
    registry.onCollect(() => registry.gauge("level", ++level));
    assert.match(textOf(registry), /^proglog_level 1$/m);
    assert.match(textOf(registry), /^proglog_level 2$/m);
  });
});
