/** The type checker runs these tests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import type { HttpLog } from "../../src/clients/browser/index.ts";
import { type AddOptions, type Client, json, type Queue } from "../../src/clients/node/index.ts";

interface Mail {
  readonly to: string;
}

const MAIL = { to: "ada" };

async function uses(client: Client, web: HttpLog): Promise<void> {
  const mail = await client.queue<Mail>("mail");
  (await web.queue<Mail>("mail")) satisfies Queue<Mail>;
  const schema = json(z.object({ at: z.string().transform((text) => new Date(text)) }));
  const dates = await client.queue("dates", { schema });
  // @ts-expect-error The browser client has no codecs.
  await web.queue("dates", { schema });

  const { id, duplicate } = await mail.add(MAIL, { id: "ada", priority: "high" });
  [id, duplicate] satisfies [string, boolean];
  const worker = dates.work(
    (job) => {
      job.data.at satisfies Date;
      job.add(mail, MAIL, { delayMs: 1 });
      job.add(dates, { at: "2030-01-01" });
      // @ts-expect-error The data must fit the other queue.
      job.add(mail, job.data);
      return job.progress(1) satisfies Promise<void>;
    },
    {
      backoff: (job, error) => job.attempt * error.message.length,
      onError: (_error, job) => job?.data?.at satisfies Date | undefined,
      onDead: (job, error) => [job.data.at, error] satisfies [Date, Error],
    },
  );
  worker.concurrency = 0;
  const job = await mail.wait(id);
  job.data?.to satisfies string | undefined;
  await mail.retry(job);
  // @ts-expect-error Cancelled jobs cannot be listed.
  mail.list({ state: "cancelled" });
  // @ts-expect-error Running jobs cannot be cancelled.
  await mail.cancelAll({ state: "active" });
}

async function results(client: Client, web: HttpLog): Promise<void> {
  const exports = await client.queue<Mail, Mail, { url: string }>("exports", { outcomes: true });
  (await web.queue<Mail, Mail, { url: string }>("exports")) satisfies typeof exports;
  exports satisfies Queue<Mail>;
  exports.work(
    (job) => (job.attempt < job.attemptsMax ? job.postpone(1) : Promise.resolve({ url: "" })),
    {
      onFinished: (_job, result) => result.url satisfies string,
    },
  );
  // @ts-expect-error The handler must return the queue's result.
  exports.work(() => ({ path: "" }));
  (await exports.wait("a")).result?.url satisfies string | undefined;
  for await (const { result } of exports.outcomes()) result?.url satisfies string | undefined;
  // @ts-expect-error A missing tenant must not cancel the jobs of all.
  await exports.cancelAll({ state: "waiting", tenant: undefined });
}

async function habits(mail: Queue<Mail>, texts: Queue<string>, untyped: Queue): Promise<void> {
  // @ts-expect-error Jobs have no name.
  await mail.add("welcome", MAIL);
  // @ts-expect-error The data is not an object of options.
  await texts.add("welcome", MAIL);
  // @ts-expect-error The same applies without a type.
  await untyped.add("welcome", { to: "ada" });
  // @ts-expect-error There is no third argument.
  await untyped.add("welcome", {}, { attempts: 3 });
  // @ts-expect-error The option is `id`.
  await mail.add(MAIL, { jobId: "ada" });
  // The compiler prints the expected type, which therefore names the equivalent.
  "not an option: use id" satisfies AddOptions["jobId"];
  // @ts-expect-error The option is `delayMs`.
  await mail.add(MAIL, { delay: 1_000 });
  // @ts-expect-error Priorities are words.
  await mail.add(MAIL, { priority: 1 });
  // @ts-expect-error Retention belongs to the queue.
  await mail.add(MAIL, { removeOnComplete: true });
  // @ts-expect-error Schedules have their own method.
  await mail.add(MAIL, { repeat: { pattern: "0 3 * * *" } });
  // @ts-expect-error The backoff is a range.
  await mail.add(MAIL, { backoff: { type: "exponential", delay: 1_000 } });
  const shared = { attempts: 3, removeOnComplete: true };
  // @ts-expect-error A variable gets no check for excess properties.
  await mail.add(MAIL, shared);
  // @ts-expect-error The options stand beside the data.
  await mail.addAll([{ name: "welcome", data: MAIL, opts: {} }]);
  // @ts-expect-error The option is `ratePerSecond`.
  mail.work(() => undefined, { limiter: { max: 1, duration: 1_000 } });
  // @ts-expect-error The option is `cron`.
  await mail.schedule("nightly", MAIL, { pattern: "0 3 * * *" });
}

test("a queue's data is typed, and BullMQ's habits are type errors", () => {
  assert.deepEqual([uses.length, results.length, habits.length], [2, 2, 3]);
});
