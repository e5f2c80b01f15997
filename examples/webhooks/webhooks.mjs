import { createServer } from "node:http";
import { json } from "node:stream/consumers";

const DAY_MS = 86_400_000;

export async function startWebhooks(client, { urlOf, onError }) {
  const events = await client.queue("events", { outcomes: true });

  async function accept(event) {
    // `add` drops the copies of an unfinished event, and `get` finds one that has ended.
    if (await events.get(event.id)) return;
    await events.add(event, { id: event.id, key: event.customer });
  }

  const front = createServer((request, response) => {
    json(request)
      .then(accept)
      .catch((error) => (response.statusCode = error.retryable ? 503 : 400))
      .finally(() => response.end());
  });

  async function send(job) {
    const event = job.data;
    const reminderId = `reminder-${event.invoice}`;
    if (event.type === "paid") await events.cancel(reminderId);
    if (event.type === "created") {
      const reminder = { ...event, id: `${event.id}-reminder`, type: "reminder" };
      job.add(events, reminder, { id: reminderId, key: job.key, delayMs: DAY_MS });
    }
    const request = { method: "POST", body: JSON.stringify(event), signal: job.signal };
    const { ok, status, body } = await fetch(urlOf(event), request);
    await body?.cancel();
    if (!ok) throw new Error(`status ${status}`);
    return { status };
  }

  const worker = events.work(send, { ratePerSecond: 10, timeoutMs: 10_000, onError });
  return { front, running: worker.done.finally(() => front.close()) };
}
