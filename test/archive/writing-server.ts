/** A log with the writer of its continuous archive, in simulated time. */
import type { TestContext } from "node:test";
import { seededRandom, silentObserver } from "../../src/base/index.ts";
import { MemoryStore, storeDown } from "../../src/storage/archive/testing/memory-store.ts";
import { ArchiveWriter } from "../../src/storage/archive/writer/archive-writer.ts";
import type { ArchiveWriterOptions } from "../../src/storage/archive/writer/archive-writer.ts";
import type { Program, Server } from "./log-program.ts";
import { orders, serverOf, Time } from "./writer-rig.ts";

/** A server with its writer. Peers share the program, the time and the bucket. */
export class Rig {
  readonly program: Program;
  readonly server: Server;
  readonly time: Time;
  readonly store: MemoryStore;
  readonly writer: ArchiveWriter;
  readonly events: string[] = [];

  constructor(t: TestContext, server: Server, options: Options) {
    const { program, peer } = options;
    this.program = program;
    this.server = server;
    this.time = peer?.time ?? new Time();
    this.store = new MemoryStore(peer?.store.objects);
    this.writer = new ArchiveWriter({
      store: this.store,
      source: server.source(),
      intervalMs: 1_000,
      retentionMs: 0,
      clock: this.time.clock,
      random: seededRandom(peer === undefined ? 1 : 2),
      observer: { ...silentObserver, log: (_, event) => this.events.push(event) },
      ...options,
    });
    t.after(() => this.writer.close());
  }

  async append(count: number): Promise<void> {
    await this.server.follow(orders(count, this.program));
  }

  async catchUp(): Promise<void> {
    const { time, writer, server, program } = this;
    await server.follow(program);
    await time.until(() => writer.status.archivedIndex === program.lastIndex);
  }

  async lead(): Promise<this> {
    this.writer.setLeading(true);
    await this.catchUp();
    return this;
  }

  /** Deletes all records, and the segments that the hold allows. */
  async purge(): Promise<void> {
    this.program.removeAll();
    this.program.moveLogStart();
    await (await this.server.follow(this.program)).clean();
  }

  goDown(error: Error = storeDown()): void {
    this.store.intercept = () => Promise.reject(error);
  }
}

export interface Options extends Partial<ArchiveWriterOptions> {
  readonly program: Program;
  readonly peer?: Rig;
}

export async function standby(t: TestContext, options: Partial<Options> = {}): Promise<Rig> {
  const program = options.program ?? options.peer?.program ?? orders(2);
  return new Rig(t, await serverOf(program), { ...options, program });
}

export async function leader(t: TestContext, options: Partial<Options> = {}): Promise<Rig> {
  return (await standby(t, options)).lead();
}
