import { decodeConsumeResponse, encodeConsumeRequest } from "../../src/api/codecs/index.ts";
import { below, chance, ProglogError, type AppendStream } from "../../src/base/index.ts";
import { consume } from "../../src/server/service/consume.ts";
import { appendOutcome, type Cluster } from "../harness/index.ts";
import { ReplicaClients } from "../replica/clients.ts";
import type { Host } from "./host.ts";

const STREAMS = 2;
const STREAM_PAUSE_MS = 2_000;
const STREAM_LENGTH_MAX = 8;
/**
 * The longest pause between two appends of a stream: none, as they come, or longer than an
 * election.
 */
const GAPS_MS_MAX = [0, 60, 900];

/** Clients of whole servers, which also read single records and append in streams. */
export class ServerClients extends ReplicaClients<Host> {
  constructor(cluster: Cluster<Host>, leaderChance: number) {
    super(cluster, leaderChance);
    for (let i = 1; i <= STREAMS; i++) this.#stream(`s${i}`, 0);
  }

  /** After the last append, a record is read as well, at any server. */
  override finish(done: () => void): void {
    const readUntilDone = (): void => {
      const { reads } = this.recorder;
      this.#consumeOwn();
      this.world.after(1_000, () => (this.recorder.reads > reads ? done() : readUntilDone()));
    };
    super.finish(readUntilDone);
  }

  protected override operate(): void {
    const draw = below(this.random, 10);
    if (draw < 6) super.operate();
    else if (draw < 8) this.#consumeAtEnd();
    else this.#consumeOwn();
  }

  /**
   * Reads the next record of the log, as far as the clients know it, or one of the last records.
   */
  #consumeAtEnd(): void {
    const next = Math.max(-1, ...this.recorder.acknowledged.keys()) + 1;
    const offset = Math.max(0, next - below(this.random, 3));
    this.#consume(offset, undefined, chance(this.random, 0.3));
  }

  /** Reads an acknowledged record, for which a server that is behind has to wait. */
  #consumeOwn(): void {
    const offsets = [...this.recorder.acknowledged.keys()].slice(-20);
    const offset = offsets[below(this.random, Math.max(1, offsets.length))];
    if (offset !== undefined) this.#consume(offset, offset, false);
  }

  #consume(offset: number, minOffset: number | undefined, linearizable: boolean): void {
    const invokedAt = this.recorder.moment();
    const range = { log: "", linearizable, maxRecords: 0, maxBytes: 0 };
    const request = Buffer.from(encodeConsumeRequest({ ...range, offset, minOffset }));
    const { signal } = new AbortController();
    this.ask(
      async (_, { services }) =>
        services && consume(services.tails, request, () => signal, undefined),
      (outcome) => {
        if ("value" in outcome) {
          if (outcome.value === undefined) return;
          const { value } = decodeConsumeResponse(outcome.value);
          const text = new TextDecoder().decode(value ?? undefined);
          this.recorder.read(offset, text, invokedAt, false);
        } else if (outcome.failed instanceof ProglogError) {
          const { code, details } = outcome.failed;
          // A record below the start of the log was deleted. An acknowledged record must not be
          // above the end. If the record is deleted during the read, the error has only `lowest`.
          const isAbove = Number(details["next"] ?? details["lowest"] ?? 0) <= offset;
          if (code === "OFFSET_OUT_OF_RANGE" && isAbove) {
            this.recorder.read(offset, undefined, invokedAt, true);
          }
        }
      },
    );
  }

  /**
   * Appends at one server without waiting for responses. The records in the log must be a prefix of
   * the stream, in its order. After a failure the client continues to send, and the server must
   * refuse that.
   */
  #stream(name: string, count: number): void {
    this.later(STREAM_PAUSE_MS, () => {
      const { machines } = this.cluster;
      const host = machines[below(this.random, machines.length)] as Host;
      const { services } = host;
      const stream: AppendStream = {};
      const length = 2 + below(this.random, STREAM_LENGTH_MAX);
      const gapMsMax = GAPS_MS_MAX[below(this.random, GAPS_MS_MAX.length)] ?? 0;
      let at = 0;
      for (let position = 0; position < length; position++) {
        at += below(this.random, gapMsMax + 1);
        this.world.after(at, () => {
          // The stream ends with the server process that receives it.
          if (services === undefined || host.services !== services) return;
          const value = `${name}.${count}#${position}`;
          const bytes = new TextEncoder().encode(value);
          const invokedAt = this.recorder.moment();
          this.askAt(
            host,
            (log) => log.append({ value: bytes }, { stream }),
            (outcome) => this.recorder.append(value, invokedAt, appendOutcome(outcome)),
          );
        });
      }
      this.#stream(name, count + 1);
    });
  }
}
