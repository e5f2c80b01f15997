import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";

export function createWebServer(client) {
  const orders = client.topic("orders");
  const routes = {
    async "POST /orders"(request, response) {
      const { id, customer, cents } = await json(request);
      if (typeof customer !== "string") throw new Error("an order needs a customer");
      const order = { key: customer, value: JSON.stringify({ cents }) };
      await orders.produce(order, { jobId: id, dedupeId: id });
      response.writeHead(202).end("order accepted\n");
    },
    async "GET /orders"(request, response, query) {
      const { state } = await orders.jobState("billing", { jobId: query.get("id") });
      response.end(`${state}\n`);
    },
    async "GET /invoices"(request, response) {
      // A reconnecting browser sends the ID of its last event.
      const from = Number(request.headers["last-event-id"] ?? -1) + 1;
      const invoices = client.topic("invoices").records({ from, follow: true });
      response.on("close", () => invoices.close());
      response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
      await pipeline(eventsOf(invoices), response);
    },
    async "GET /"(request, response) {
      response.end(await readFile(new URL("index.html", import.meta.url)));
    },
  };
  return createServer((request, response) => {
    const [path, query] = request.url.split("?");
    const route = routes[`${request.method} ${path}`];
    if (route === undefined) return response.writeHead(404).end();
    route(request, response, new URLSearchParams(query)).catch((error) => {
      if (!response.headersSent) response.writeHead(error.retryable ? 503 : 400).end(error.message);
    });
  });
}

async function* eventsOf(records) {
  for await (const record of records) yield `id: ${record.offset}\ndata: ${record.text()}\n\n`;
}
