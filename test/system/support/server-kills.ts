import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { below, seededRandom } from "../../../src/base/index.ts";
import { connect, ProglogError } from "../../../src/clients/node/index.ts";
import type { Client, Producer, Sent } from "../../../src/clients/node/index.ts";
import { Acks } from "./acks.ts";
import { AgentProcess } from "./agent.ts";
import { freePort } from "./ports.ts";
import { Journal } from "./journal.ts";
import { httpWriter, streamWriter, unaryWriter } from "./writers.ts";
import type { Writer } from "./writers.ts";

const WRITERS: readonly Writer[] = [unaryWriter, unaryWriter, httpWriter, httpWriter, streamWriter];
/** Enough retries for clients that outlast many restarts. */
const PATIENT = { attemptsMax: 10_000, delayMsMin: 10, delayMsMax: 100 };
/** Before every tenth kill. On a busy machine, the other kills may come before the first append. */
const AWAITED_ACKS = 60;

export type ServerKills = Pick<Journal, "acknowledged" | "unanswered" | "refused">;

/**
 * Kills a server at random moments under the load of several kinds of writers. Throws if an
 * acknowledged record is lost.
 */
export async function killServer(
  dataDir: string,
  kills: number,
  seed: number,
): Promise<ServerKills> {
  const random = seededRandom(seed);
  const port = await freePort();
  const journal = new Journal();
  await using client = connect(`127.0.0.1:${port}`, { retry: PATIENT });
  await using exactlyOnce = new ExactlyOnce(client, journal);
  for (let cycle = 1; cycle <= kills; cycle++) {
    await killOnce({ dataDir, port, journal, random, cycle, progress: exactlyOnce.progress });
    exactlyOnce.throwIfFailed();
  }
  await using server = new AgentProcess({ dataDir, port });
  await server.ready;
  await exactlyOnce.finish();
  await journal.compare(client, "all");
  exactlyOnce.check();
  server.signal("SIGTERM");
  assert.equal(await server.ended, 0, server.stderr);
  const { acknowledged, unanswered, refused } = journal;
  assert.ok(acknowledged > 5 * kills, "the writers were able to append");
  return { acknowledged, unanswered, refused };
}

async function killOnce(options: Cycle & { dataDir: string; port: number }): Promise<void> {
  const { dataDir, port, random, cycle } = options;
  await using server = new AgentProcess({ dataDir, port, flags: ["--segment-bytes", "16KiB"] });
  // Sometimes before the server is ready, during its recovery from the previous kill.
  if (cycle % 10 === 5) await sleep(below(random, 700));
  else await writeUntilKilled(server, options);
  server.signal("SIGKILL");
  await server.ended;
}

interface Cycle {
  readonly journal: Journal;
  readonly random: ReturnType<typeof seededRandom>;
  readonly cycle: number;
  /** The acknowledgements of the idempotent producer. */
  readonly progress: Acks;
}

async function writeUntilKilled(
  server: AgentProcess,
  { journal, random, cycle, progress }: Cycle,
): Promise<void> {
  const address = await server.ready;
  if (cycle % 10 === 0) {
    await using reader = connect(address);
    await journal.compare(reader, "new");
  }
  const killed = new AbortController();
  const { signal } = killed;
  const writers = WRITERS.map((write, i) =>
    write({ address, journal, signal, name: `${cycle}/${i}` }),
  );
  try {
    if (cycle % 10 === 0) await progress.more(AWAITED_ACKS);
    await sleep(below(random, 300));
  } finally {
    server.signal("SIGKILL");
    await server.ended;
    killed.abort();
    await Promise.all(writers);
  }
}

/**
 * One idempotent producer for all kills: each of its records must be in the log once and in order.
 */
class ExactlyOnce implements AsyncDisposable {
  readonly progress = new Acks();
  readonly #journal: Journal;
  readonly #producer: Producer;
  readonly #stop = new AbortController();
  readonly #writing: Promise<void>;
  readonly #values: string[] = [];
  readonly #acks: Promise<void>[] = [];
  #failure: { readonly error: unknown } | undefined;

  constructor(client: Client, journal: Journal) {
    this.#journal = journal;
    this.#producer = client.producer({ deliveryTimeoutMs: 3_600_000, bufferBytesMax: 4096 });
    this.#writing = this.#write(this.#stop.signal);
    this.#writing.catch(this.#failed);
  }

  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Stops sending, and waits until all records are acknowledged. */
  async finish(): Promise<void> {
    this.#stop.abort();
    await this.#writing;
    await this.#producer.close();
    await Promise.all(this.#acks);
  }

  /** Drops unacknowledged records; there are none after `finish`. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    await Promise.allSettled([this.#writing, this.#producer.close({ signal: this.#stop.signal })]);
  }

  check(): void {
    const offsets = this.#values.map((value) => this.#journal.offsetOf(value));
    assert.ok(offsets.length > 100, `${offsets.length} records of the idempotent producer`);
    for (const [i, offset] of offsets.entries()) {
      assert.ok(offset !== undefined, `record ${i} is missing`);
      assert.ok(
        i === 0 || offset > (offsets[i - 1] ?? 0),
        `record ${i} must follow the one before`,
      );
    }
  }

  readonly #failed = (error: unknown): void => {
    this.#failure ??= { error };
  };

  async #write(signal: AbortSignal): Promise<void> {
    for (let n = 0; !signal.aborted; n++) {
      const value = `once-${n}`;
      let sent: Sent;
      try {
        sent = await this.#producer.send({ value: Buffer.from(value) }, { signal });
      } catch (error) {
        if (ProglogError.from(error).code === "CANCELLED") return;
        throw error;
      }
      this.#values.push(value);
      const ack = sent.ack.then(({ offset }) => {
        this.#journal.promise(offset, value);
        this.progress.take();
      });
      ack.catch(this.#failed);
      this.#acks.push(ack);
      await sleep(1);
    }
  }
}
