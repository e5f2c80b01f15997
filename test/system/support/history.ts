import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { checkHistory } from "../../../sim/checkers/index.ts";
import type { AppendAttempt, Operation } from "../../../sim/checkers/index.ts";
import { connect, ProglogError } from "../../../src/clients/node/index.ts";
import type { Client, ProduceAnswer, Producer } from "../../../src/clients/node/index.ts";

/** A pause between appends, so that the tests do not use the whole machine. */
const BREATH_MS = 5;
const AFTER_FAILURE_MS = 20;
/** The time limit of an attempt, after which its outcome is unknown. */
const TRY_MS = 2_000;
const PATIENCE_MS = 30_000;
const ONCE = { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 };
/** Enough retries to outlast a partition from the leader. */
const PATIENT = { attemptsMax: 1_000, delayMsMin: 10, delayMsMax: 250 };

type Answer = Pick<ProduceAnswer, "offset" | "term">;
type Attempt = AppendAttempt & { readonly number: number; readonly term?: number };

/** The requests of all clients and their results, in the order of events. */
export class History {
  readonly operations: Operation[] = [];
  #now = 0;

  /** The position of this moment in the order. */
  get now(): number {
    return this.#now++;
  }

  /** Tries once to append a unique value. Never rejects. */
  async append(
    value: string,
    idempotent: boolean,
    attempt: () => Promise<Answer>,
  ): Promise<Omit<Attempt, "number">> {
    const invokedAt = this.now;
    const told = await attempt().catch((error: unknown) => ProglogError.from(error));
    const asked = { kind: "append", value, invokedAt, idempotent } as const;
    const operation =
      told instanceof ProglogError
        ? told.notAppended
          ? ({ ...asked, returnedAt: this.now, outcome: "fail" } as const)
          : ({ ...asked, returnedAt: Infinity, outcome: "info" } as const)
        : ({ ...asked, returnedAt: this.now, outcome: "ok", ...told } as const);
    this.operations.push(operation);
    return operation;
  }

  /** Records the end of the log by a linearizable read. Does nothing if the read fails. */
  async tail(client: Client): Promise<void> {
    const invokedAt = this.now;
    try {
      await client.read(Number.MAX_SAFE_INTEGER);
      assert.fail("this record cannot exist");
    } catch (caught) {
      const { code, details } = ProglogError.from(caught);
      if (code !== "OFFSET_OUT_OF_RANGE") return;
      const next = Number(details["next"]);
      const returnedAt = this.now;
      this.operations.push({ kind: "tail", next, invokedAt, returnedAt, linearizable: true });
    }
  }

  /** Reads every record of a server, and records each read. Returns the values. */
  async drain(client: Client): Promise<string[]> {
    const values: string[] = [];
    const invokedAt = this.now;
    for await (const { offset, value: bytes } of client.records({ from: 0 })) {
      const value = Buffer.from(bytes ?? []).toString();
      const read = { kind: "read", offset, value, invokedAt, returnedAt: this.now } as const;
      this.operations.push({ ...read, linearizable: false });
      values.push(value);
    }
    return values;
  }

  /** Checks that all results are consistent with one log. */
  check(): void {
    assert.deepEqual(checkHistory(this.operations), []);
  }
}

/** Appends records sequentially until it is disposed. */
export class Appender implements AsyncDisposable {
  readonly attempts: Attempt[] = [];
  readonly #history: History;
  readonly #client: Client;
  readonly #name: string;
  readonly #producer: Producer | undefined;
  readonly #over = new AbortController();
  readonly #running: Promise<void>;
  #begun = 0;

  /** Uses a single server and does not retry. After a failure, it sends another value. */
  static through(history: History, address: string, name: string): Appender {
    const client = connect(`ipv4:${address}`, { retry: ONCE, timeoutMs: TRY_MS });
    return new Appender(history, client, name, undefined);
  }

  /** Uses all addresses, and retries until the record is in the log once. */
  static everywhere(history: History, addresses: readonly string[], name: string): Appender {
    const client = connect(addresses.join(","), { retry: PATIENT });
    return new Appender(history, client, name, client.producer({ deliveryTimeoutMs: PATIENCE_MS }));
  }

  private constructor(history: History, client: Client, name: string, producer?: Producer) {
    this.#history = history;
    this.#client = client;
    this.#name = name;
    this.#producer = producer;
    this.#running = this.#run();
  }

  /** Resolves when this number of further appends has been acknowledged. */
  async progress(count = 1): Promise<void> {
    const from = this.#begun;
    const end = performance.now() + PATIENCE_MS;
    const isThere = ({ number, outcome }: Attempt): boolean => outcome === "ok" && number >= from;
    while (this.attempts.filter(isThere).length < count) {
      assert.ok(performance.now() < end, `${this.#name} gets no more answers`);
      await sleep(BREATH_MS);
    }
  }

  /** Ends after the current append. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#over.abort();
    await this.#running;
    await this.#producer?.close();
    await this.#client.close();
  }

  async #run(): Promise<void> {
    while (!this.#over.signal.aborted) {
      const number = this.#begun++;
      const value = `${this.#name}-${number}:${"w".repeat((number * 7919) % 300)}`;
      const attempt = await this.#history.append(value, this.#producer !== undefined, () =>
        this.#append(value),
      );
      this.attempts.push({ ...attempt, number });
      // A client with all addresses would only wait for the partitioned server.
      if (this.#producer === undefined) await this.#history.tail(this.#client);
      await sleep(attempt.outcome === "ok" ? BREATH_MS : AFTER_FAILURE_MS);
    }
  }

  async #append(text: string): Promise<Answer> {
    const value = Buffer.from(text);
    if (this.#producer === undefined) return this.#client.produce({ value });
    const { ack } = await this.#producer.send({ value });
    return ack;
  }
}
