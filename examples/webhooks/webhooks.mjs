import { createServer } from "node:http";
import { json } from "node:stream/consumers";

const DAY_MS = 86_400_000;

const recordOf = (event) => ({ key: event.customer, value: JSON.stringify(event) });

export async function startWebhooks(client, { urlOf, store, onError }) {
  const retention = { ms: 7 * DAY_MS, keepUnfinished: true };
  for (const name of ["events", "results"]) {
    await client.createTopic(name, { ifMissing: true, retention });
  }
  const events = client.topic("events", { partition: "all" });

  const front = createServer((request, response) => {
    json(request)
      .then((event) => events.produce(recordOf(event), { dedupeId: event.id }))
      .catch((error) => (response.statusCode = error instanceof SyntaxError ? 400 : 500))
      .finally(() => response.end());
  });

  async function send(record) {
    const event = record.json();
    if (event.type === "paid") record.cancel("events", event.invoice);
    if (event.type === "created") {
      const reminder = recordOf({ ...event, id: `${event.id}-reminder`, type: "reminder" });
      record.produce("events", reminder, { id: event.invoice, delayMs: DAY_MS });
    }
    const request = { method: "POST", body: record.text(), signal: record.signal };
    const { ok, status, body } = await fetch(urlOf(event), request);
    await body?.cancel();
    if (!ok) throw new Error(`status ${status}`);
    record.produce("results", recordOf(event));
  }

  const running = Promise.all([
    events.consumer("send", { ratePerSecond: 10 }).run(send, { timeoutMs: 10_000, onError }),
    client.topic("results").consumer("store").runBatch(store, { size: 100 }),
  ]).finally(() => front.close());
  return { front, running };
}
