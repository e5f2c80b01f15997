/** Single calls of a worker over HTTP, which bring a group of consumers into a known state. */
import assert from "node:assert/strict";

export interface Leased {
  readonly lease: string;
  readonly offset: number;
}

/** Long enough that no test sees the next attempt. */
const WAIT_MS = 3_600_000;

export class HttpWorker {
  readonly #url: string;
  readonly #name: string;

  /** `server`: the URL of an HTTP port. */
  constructor(server: string, group: string, topic: string, name = "w1") {
    this.#url = `${server}/v1/work?${new URLSearchParams({ topic, group }).toString()}`;
    this.#name = name;
  }

  call(fields: object = {}): Promise<Response> {
    const body = JSON.stringify({ worker: this.#name, ...fields });
    return fetch(this.#url, { method: "POST", body });
  }

  /** Creates the group, and takes the next record. */
  async take(): Promise<Leased> {
    const { leases } = (await this.#ask({ max_leases: 1, wait_ms: 10_000 })) as {
      leases: { lease: string; records: { offset: number }[] }[];
    };
    const { lease, records } = leases[0] ?? assert.fail("no record was leased");
    return { lease, offset: Number(records[0]?.offset) };
  }

  async report(leased: Leased, outcome: "done" | "fail" | "reject", error?: string): Promise<void> {
    const result = {
      outcome,
      error,
      delay_ms: outcome === "fail" ? WAIT_MS : undefined,
      ...leased,
    };
    await this.#ask({ results: [result] });
  }

  /** Takes the next record and reports it. Resolves with its offset. */
  async handle(outcome: "done" | "fail" | "reject", error?: string): Promise<number> {
    const leased = await this.take();
    await this.report(leased, outcome, error);
    return leased.offset;
  }

  async #ask(fields: object): Promise<unknown> {
    const response = await this.call(fields);
    const text = await response.text();
    assert.equal(response.status, 200, text);
    return JSON.parse(text);
  }
}
