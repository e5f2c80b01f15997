import {
  type AppendOptions,
  below,
  encodeBatch,
  type ProducerIdentity,
} from "../../src/base/index.ts";
import { ServerClients } from "../cluster/clients.ts";
import type { Fleet } from "../cluster/fleet.ts";
import { appendOutcome } from "../harness/index.ts";
import { type Send, Writer, type WriterOptions } from "./writer.ts";

/** What keeps a writer's appends in order. A producer has a stream too, and sends whole batches. */
const KINDS = ["connection", "stream", "producer"] as const;
/** A producer may have only a few batches in flight, so a connection uses several producers in turn. */
const PRODUCER_DEPTH = 4;
export const WRITER_TIMEOUT_MS = 40_000;

/** The clients of whole servers, and writers whose appends become part of the same history. */
export class WritingClients extends ServerClients {
  readonly #fleet: Fleet;
  #writers = 0;

  constructor(fleet: Fleet) {
    super(fleet, 0.3);
    this.#fleet = fleet;
  }

  startWriter(options: WriterOptions): Writer {
    const writer = new Writer(options, this.#fleet, this.random);
    const name = `w${++this.#writers}`;
    const kind = KINDS[below(this.random, KINDS.length)];
    const origin = { ...options.sender, deadlineMs: undefined };
    const common = { origin, stream: kind === "connection" ? undefined : {} };
    if (kind !== "producer") {
      writer.start(this.#sender(name, options, common, []));
      return writer;
    }
    const names = Array.from(
      { length: Math.ceil(options.depth / PRODUCER_DEPTH) },
      (_, at) => `${name}.${at}`,
    );
    this.askAt(
      options.host,
      (log) => Promise.all(names.map((each) => log.createProducer(each, undefined, origin))),
      (outcome) => {
        if ("value" in outcome) writer.start(this.#sender(name, options, common, outcome.value));
        else writer.failure = "its producers were not created";
      },
      WRITER_TIMEOUT_MS,
    );
    return writer;
  }

  #sender(
    name: string,
    { host, appendBytes }: WriterOptions,
    common: AppendOptions,
    producers: readonly ProducerIdentity[],
  ): Send {
    // The key carries the load, because the history keeps every value.
    const key = new Uint8Array(appendBytes);
    // Rule P2 applies to values with `#`. Without a stream, an append can succeed after an earlier one has failed.
    const separator = common.stream === undefined ? "/" : "#";
    return (sequence, done) => {
      const value = `${name}${separator}${sequence}`;
      const record = { key, value: Buffer.from(value) };
      const producer = producers[sequence % producers.length];
      const stamp = producer && { ...producer, sequence: Math.floor(sequence / producers.length) };
      const invokedAt = this.recorder.moment();
      this.askAt(
        host,
        (log) =>
          stamp === undefined
            ? log.append(record, common)
            : log.appendBatch(encodeBatch([record], { nowMs: 0, stamp }), common),
        (outcome) => {
          this.recorder.append(value, invokedAt, appendOutcome(outcome));
          done(outcome);
        },
        WRITER_TIMEOUT_MS,
      );
    };
  }
}
