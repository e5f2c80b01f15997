import assert from "node:assert/strict";

export interface Fields {
  readonly id: number;
  readonly version: number;
  readonly subject: string;
  readonly guid: string;
  readonly schema: string;
  readonly error_code?: number;
  readonly message: string;
}

/** Calls the schema registry of one server. A route is a text such as `GET /subjects`. */
export class RegistryApi {
  readonly #url: string;
  readonly #timeoutMs: number;

  constructor(address: string, timeoutMs = 60_000) {
    this.#url = `http://${address}`;
    this.#timeoutMs = timeoutMs;
  }

  /** The JSON of any answer. */
  async ask<Answer = Fields>(route: string, body?: object): Promise<Answer> {
    const [method = "", path = ""] = route.split(" ");
    const signal = AbortSignal.timeout(this.#timeoutMs);
    const response = await fetch(this.#url + path, { method, signal, body: JSON.stringify(body) });
    return (await response.json()) as Answer;
  }

  /** The `error_code`, or 200. */
  async code(route: string, body?: object): Promise<number> {
    return (await this.ask(route, body)).error_code ?? 200;
  }

  async register(subject: string, body: object): Promise<Fields> {
    const answer = await this.ask(`POST /subjects/${subject}/versions`, body);
    assert.ok(answer.id > 0, JSON.stringify(answer));
    return answer;
  }
}

/** The body for an Avro record with these fields and types. */
export function avro(name: string, types: Record<string, string> = {}): { schema: string } {
  const fields = Object.entries(types).map(([field, type]) => ({ name: field, type }));
  return { schema: JSON.stringify({ type: "record", name, fields }) };
}
