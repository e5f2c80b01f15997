/** A queue with outcomes, used through the HTTP API alone. */
import assert from "node:assert/strict";
import { outcomesTopicOf } from "../../src/base/index.ts";
import type { StoredOutcome } from "../../src/base/index.ts";
import type { GuardedClient } from "./guarded-cluster.ts";

type Http = GuardedClient["http"];
export type Json = Readonly<Record<string, unknown>>;

export interface HttpLease {
  readonly lease: string;
  readonly records: readonly { readonly offset: number; readonly value: string }[];
}

interface Worked {
  readonly leases: readonly HttpLease[];
  readonly refused: readonly Json[];
}

/** Calls a server without TLS. */
export function httpAt(address: string): Http {
  return async (route, body) => {
    const [method = "", path = ""] = route.split(" ");
    const init = { method, ...(body && { body: JSON.stringify(body) }) };
    const response = await fetch(`http://${address}${path}`, init);
    return { status: response.status, text: await response.text() };
  };
}

export class HttpQueue {
  readonly topic: string;
  readonly group = "g";
  readonly outcomesTopic: string;
  readonly #http: Http;

  constructor(http: Http, topic: string) {
    this.#http = http;
    this.topic = topic;
    this.outcomesTopic = outcomesTopicOf({ topic, name: this.group });
  }

  async call<Response = Json>(route: string, body?: object): Promise<Response> {
    const { status, text } = await this.#http(route, body);
    assert.equal(status, 200, `${route}: ${text}`);
    return JSON.parse(text) as Response;
  }

  /** Adds a job whose value is its id. */
  async add(id: string, fields: Json = {}, key?: string): Promise<Json> {
    const changes = [{ record: { key, value: id }, job_id: id, ...fields }];
    const route = `POST /v1/schedule?topic=${this.topic}&create=true`;
    return (await this.call<{ results: Json[] }>(route, { changes })).results[0] ?? {};
  }

  work(body: Json = {}, more: Json = {}): Promise<Worked> {
    const settings = { queue: true, outcomes: true, ...more };
    const route = `POST /v1/work?topic=${this.topic}&group=${this.group}`;
    return this.call(route, { settings, ...body });
  }

  async lease(): Promise<HttpLease> {
    const { leases } = await this.work({ max_leases: 1, wait_ms: 30_000 });
    return leases[0] ?? assert.fail("there is a lease");
  }

  /** Resolves with the rejection, if there is one. */
  async report({ lease, records }: HttpLease, fields: Json = {}): Promise<Json | undefined> {
    const results = [{ lease, offset: records[0]?.offset, outcome: "done", ...fields }];
    return (await this.work({ results })).refused[0];
  }

  /** Adds and finishes a job. Its result is `"result of ID"`. */
  async run(id: string, key?: string): Promise<void> {
    await this.add(id, {}, key);
    const result = JSON.stringify(`result of ${id}`);
    assert.equal(await this.report(await this.lease(), { result }), undefined);
  }

  get<Response = Json>(path: string, query = ""): Promise<Response> {
    return this.call(`GET /v1/jobs${path}?topic=${this.topic}&group=${this.group}&${query}`);
  }

  post(path: string, body: Json): Promise<Json> {
    return this.call(`POST /v1/jobs${path}?topic=${this.topic}`, { group: this.group, ...body });
  }

  /** The records of the outcomes topic, one line of JSON each. */
  async stored(): Promise<string> {
    const route = `GET /v1/records?topic=${this.outcomesTopic}&linearizable=true`;
    const { status, text } = await this.#http(route);
    assert.equal(status, 200, text);
    return text;
  }

  /** An erased outcome is null. */
  async outcomes(): Promise<(StoredOutcome | null)[]> {
    const lines = (await this.stored()).split("\n").filter(Boolean);
    return lines.map((line) => {
      const { value } = JSON.parse(line) as { readonly value: string | null };
      return JSON.parse(value ?? "null") as StoredOutcome | null;
    });
  }
}
