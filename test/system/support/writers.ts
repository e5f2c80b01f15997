import { decodeProduceResponse } from "../../../src/api/codecs/index.ts";
import { connect, ProglogError } from "../../../src/clients/node/index.ts";
import { LogClient, produceRequest } from "../../support/log-server.ts";
import type { Journal } from "./journal.ts";

/** The number of unanswered requests on a stream. */
const STREAM_IN_FLIGHT = 8;

export interface WriterOptions {
  readonly address: string;
  readonly journal: Journal;
  /** The prefix of this writer's values; unique among the writers. */
  readonly name: string;
  /** Aborted when the server was killed. Later failures are expected. */
  readonly signal: AbortSignal;
}

export type Writer = (options: WriterOptions) => Promise<void>;

/** Unique values with many different lengths. */
function valueOf(name: string, n: number): string {
  return `${name}-${n}:${"w".repeat((n * 7919) % 300)}`;
}

/** Appends over gRPC, one record per call. */
export const unaryWriter: Writer = async ({ address, journal, name, signal }) => {
  await using client = connect(address);
  for (let n = 0; !signal.aborted; n++) {
    const value = valueOf(name, n);
    let offset: number;
    try {
      ({ offset } = await client.produce({ value: Buffer.from(value) }, { signal }));
    } catch (error) {
      journal.noPromise(value, ProglogError.from(error).notAppended);
      await whenAborted(signal);
      return;
    }
    // Outside of the `try` block, because an error of the journal is not a failure of the call.
    journal.promise(offset, value);
  }
};

/** Appends with the book's `POST /`, over HTTP/1.1 on the same port. */
export const httpWriter: Writer = async ({ address, journal, name, signal }) => {
  for (let n = 0; !signal.aborted; n++) {
    const value = valueOf(name, n);
    const body = JSON.stringify({ record: { value: Buffer.from(value).toString("base64") } });
    let offset: number;
    try {
      const response = await fetch(`http://${address}/`, { method: "POST", body, signal });
      if (!response.ok) throw new Error(`status ${response.status}`);
      ({ offset } = (await response.json()) as { readonly offset: number });
    } catch {
      journal.noPromise(value, false);
      await whenAborted(signal);
      return;
    }
    journal.promise(offset, value);
  }
};

/** Appends on one `ProduceStream` with several unanswered requests. */
export const streamWriter: Writer = async ({ address, journal, name, signal }) => {
  const client = new LogClient(address);
  const call = client.bidirectional("ProduceStream");
  const waiting: string[] = [];
  let sent = 0;
  const send = (): void => {
    while (!signal.aborted && waiting.length < STREAM_IN_FLIGHT) {
      const value = valueOf(name, sent++);
      waiting.push(value);
      call.write(produceRequest(value));
    }
  };
  call.on("error", () => undefined);
  call.on("data", (reply: Buffer) => {
    const value = waiting.shift();
    if (value === undefined) throw new Error("an answer without a request");
    journal.promise(decodeProduceResponse(reply).baseOffset, value);
    send();
  });
  send();
  await whenAborted(signal);
  call.cancel();
  client.close();
  // The outcome of the first unanswered request and all later ones is unknown.
  for (const value of waiting.splice(0)) journal.noPromise(value, false);
};

async function whenAborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return;
  await new Promise<void>((resolve) => {
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}
