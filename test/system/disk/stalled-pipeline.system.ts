/** A stalled job queue on a small file system stops only its own producers, and drains without an operator. */
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ProglogError } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import * as limits from "../../../src/storage/log/limits.ts";
import { makeFolder } from "../../support/program.ts";
import { skipUnless } from "../../support/require.ts";
import { until } from "../../support/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { canMount, mountTmpfs } from "../support/mounts.ts";

const MiB = 2 ** 20;
const MAILS_PER_CAMPAIGN = 2;
const VALUE_BYTES = 100_000;
const CAMPAIGNS_MAX = 3_000;
const PATIENCE_MS = 120_000;
const CLICK_PAUSE_MS = 20;

test(
  "a two-stage pipeline stalls and drains beside an ordinary topic",
  skipUnless(canMount(), "root that may mount"),
  async (t) => {
    const folder = makeFolder(t);
    // Only one server's disk is small, so it may be a follower's.
    symlinkSync(mountTmpfs(t, 2 * limits.freeBytesMin + 24 * MiB), join(folder, "server-1"));
    await using cluster = await ClusterProcesses.start({
      folder,
      flags: ["--segment-bytes", "4MiB"],
    });
    await using client = connect(cluster.addresses.join(","));
    await using once = connect(cluster.addresses.join(","), { retry: { attemptsMax: 1 } });
    const retention = { ms: 1_000, keepUnfinished: true };
    for (const name of ["campaigns", "mails"]) await client.createTopic(name, { retention });
    await client.createTopic("clicks", { retention: { ms: 1_000 } });
    const options = { attempts: 1, onError: () => undefined };
    await client
      .topic("mails")
      .consumer("mailer", { follow: false })
      .run(() => undefined);
    await using expander = client.topic("campaigns").consumer("expander", options);
    let runs = 0;
    void expander.run(
      (record) => {
        runs += 1;
        for (let mail = 0; mail < MAILS_PER_CAMPAIGN; mail++) {
          record.produce("mails", { value: `${record.offset} ${mail}`.padEnd(VALUE_BYTES) });
        }
      },
      { concurrency: 4 },
    );

    /** Returns the message of a rejection for lack of room. An election on a busy machine is not one. */
    const append = (topic: string, bytes: number): Promise<string | undefined> =>
      once
        .topic(topic)
        .produce({ value: Buffer.alloc(bytes) })
        .then(
          () => undefined,
          (caught: unknown) => {
            const { code, message } = ProglogError.from(caught);
            return code === "RESOURCE_EXHAUSTED" ? message : undefined;
          },
        );
    const endOf = async (topic: string) =>
      (await client.topic(topic).offsets({ consistency: "linearizable" })).next;
    const stop = new AbortController();
    t.after(() => stop.abort());
    const clicks: (string | undefined)[] = [];
    const clicking = (async () => {
      while (!stop.signal.aborted) {
        clicks.push(await append("clicks", 5_000));
        await sleep(CLICK_PAUSE_MS);
      }
    })();

    // The first stage can fall behind for a moment. It has stalled only when its outputs wait too.
    const hasWaits = async () =>
      JSON.stringify(await client.describeGroup("expander")).includes("no-room");
    let rejections = 0;
    for (let count = 0; rejections < 100; count++) {
      assert.ok(count < CAMPAIGNS_MAX, "the pipeline never stalls");
      const rejection = await append("campaigns", VALUE_BYTES);
      if (rejection !== undefined) {
        assert.match(rejection, /disk space is low.*the group "expander"/);
      }
      rejections = rejection !== undefined && (await hasWaits()) ? rejections + 1 : 0;
    }
    const campaigns = await endOf("campaigns");

    const sent = new Set<string>();
    await using mailer = client.topic("mails").consumer("mailer", options);
    void mailer.run((record) => void sent.add(record.text().trimEnd()), { concurrency: 20 });
    const mails = MAILS_PER_CAMPAIGN * campaigns;
    await until(
      () => sent.size === mails,
      () => `${sent.size} of ${mails} mails are sent`,
      PATIENCE_MS,
    );
    assert.equal(await endOf("mails"), mails);
    await using small = cluster.only(1);
    const hasSpace = async () => (await small.status()).disk.freeBytes > 2 * limits.freeBytesMin;
    await until(hasSpace, "the space is not freed", PATIENCE_MS);
    t.diagnostic(
      `${campaigns} campaigns in ${runs} runs, ${await endOf("clicks")} of ${clicks.length} clicks`,
    );
    assert.equal(await append("campaigns", 1), undefined);
    stop.abort();
    await clicking;
    assert.deepEqual(clicks.filter(Boolean), []);
  },
);
