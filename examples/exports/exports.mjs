import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { pipeline } from "node:stream/promises";

export async function startExports(client, { writeReport, reindex, monitor, onError }) {
  const exporting = await client.queue("exports", { outcomes: true });
  const indexing = await client.queue("indexing");
  const monitoring = await client.queue("monitoring");
  await monitoring.schedule("stats", {}, { everyMs: 15_000, attempts: 1 });

  async function runExport(job) {
    const { tenant, signal } = job;
    const file = await writeReport(tenant, job.data.report, signal);
    // Each export replaces the tenant's pending re-index, so a burst of exports causes only one.
    job.add(indexing, {}, { id: tenant, tenant, replace: true, delayMs: 5_000 });
    return { file };
  }

  const options = { timeoutMs: 60_000, onError };
  const workers = [
    exporting.work(runExport, { ...options, attempts: 3, perTenant: { concurrency: 2 } }),
    indexing.work((job) => reindex(job.tenant), options),
    monitoring.work(async () => monitor(await exporting.stats()), options),
  ];

  const routes = {
    async "POST exports"({ response, tenant, report, id }) {
      // A cancelled export keeps its id until its handler has returned.
      const { duplicate } = await exporting.add({ report }, { id, tenant });
      response.writeHead(duplicate ? 409 : 202).end();
    },
    async "GET exports"({ response, id }) {
      const job = await exporting.get(id);
      response.writeHead(job ? 200 : 404).end(job && describe(job));
    },
    async "DELETE exports"({ response, id }) {
      response.writeHead((await exporting.cancel(id)) ? 202 : 409).end();
    },
    async "GET events"({ request, response, tenant }) {
      // A reconnecting browser sends the ID of its last event.
      const after = request.headers["last-event-id"];
      const outcomes = exporting.outcomes({ after, follow: true });
      response.on("close", () => outcomes.close());
      response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
      await pipeline(eventsOf(tenant, outcomes), response);
    },
    async "GET page"({ response }) {
      response.end(await readFile(new URL("index.html", import.meta.url)));
    },
  };

  const http = createServer((request, response) => {
    const path = /^\/(\w{1,64})\/(?:(events)|(exports)\/(\w{1,64}))?$/.exec(request.url);
    const [, tenant, events, exports, report] = path ?? [];
    const route = path && routes[`${request.method} ${events ?? exports ?? "page"}`];
    if (!route) return response.writeHead(404).end();
    // Ids belong to the whole queue, so they include the tenant.
    route({ request, response, tenant, report, id: `${tenant}/${report}` }).catch((error) => {
      if (!response.headersSent) response.writeHead(error.retryable ? 503 : 500).end();
    });
  });

  return {
    http,
    done: Promise.all(workers.map((worker) => worker.done)),
    async close() {
      await Promise.all(workers.map((worker) => worker.close()));
      http.close().closeAllConnections(); // event streams do not end by themselves
    },
  };
}

function describe({ id, state, result, errorMessage }) {
  return JSON.stringify({ id, state, file: result?.file, error: errorMessage });
}

async function* eventsOf(tenant, outcomes) {
  for await (const outcome of outcomes) {
    if (outcome.tenant === tenant) yield `id: ${outcome.cursor}\ndata: ${describe(outcome)}\n\n`;
  }
}
