/** Servers in simulated time that can be stopped, and started again from a copy of their files. */
import assert from "node:assert/strict";
import { relianceOf, startTiering } from "../../src/agent/archive/cold-source-setup.ts";
import type { TieredLog } from "../../src/agent/archive/cold-source-setup.ts";
import { packSourceOf } from "../../src/agent/archive/pack-source.ts";
import { NO_MEMBERS, silentObserver } from "../../src/base/index.ts";
import type { Clock, Configuration, Observer, Random } from "../../src/base/index.ts";
import { ProducerTable, Replica } from "../../src/cluster/replica/index.ts";
import {
  archiveEntrySource,
  ArchiveWriter,
  fillForJoin,
  planJoin,
} from "../../src/storage/archive/index.ts";
import type { PackSource } from "../../src/storage/archive/index.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { Log } from "../../src/storage/log/index.ts";
import { FaultDisk } from "../disk/index.ts";
import { Process, Turn, World } from "../world/index.ts";

export const DIRECTORY = "/log";
export const SEGMENT_BYTES = 64 * 1024;
const CLUSTER_ID = "cluster";
/** So little that each segment is evicted as soon as it may be. */
const LOCAL_BYTES = 4_096;
/** Longer than the pause after a failed merge. */
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;
/** Heartbeats are most of the events, so they are rarer than in a server. */
const TIMING = { tickMs: 100, heartbeatTicks: 2, electionTimeoutTicks: 6 };
const WRITER_LIMITS = { packIntervalMs: 200, maintenanceIntervalMs: 2_000, headPollMs: 1_000 };

export interface Shape {
  readonly servers: 1 | 3;
  readonly isTiered: boolean;
  /** The servers with odd ids sort their segments, so a cluster has both layouts. */
  readonly isSorted: boolean;
}

/** What a server has on its disk. */
export interface Stored {
  /** By name. */
  readonly files: Map<string, Uint8Array>;
  /** As in `meta.json`. */
  readonly coldArchive: string | undefined;
}

/** A cluster after a graceful shutdown. */
export interface Snapshot extends Shape {
  readonly nowMs: number;
  readonly stored: readonly Stored[];
  readonly objects: ReadonlyMap<string, Uint8Array>;
}

export class Server {
  readonly id: number;
  readonly name: string;
  readonly disk: FaultDisk;
  readonly process: Process;
  /** Its warnings and errors, each once. */
  readonly complaints: Set<string> = new Set();
  coldArchive: string | undefined;
  log!: Log;
  replica!: Replica;
  source!: PackSource;
  writer: ArchiveWriter | undefined;
  isUp = false;

  readonly observer: Observer = {
    ...silentObserver,
    log: (level, event, fields) => {
      if (level === "warn" || level === "error") {
        this.complaints.add(`${event} ${JSON.stringify(fields)}`);
      }
    },
  };

  constructor(id: number, process: Process, random: Random, stored?: Stored) {
    this.id = id;
    this.name = `s${id}`;
    this.process = process;
    this.disk = new FaultDisk({ random, callsMax: 0 });
    this.coldArchive = stored?.coldArchive;
    for (const [name, bytes] of stored?.files ?? []) {
      this.disk.medium.load(`${DIRECTORY}/${name}`, bytes);
    }
  }

  get files(): Map<string, Uint8Array> {
    const { medium } = this.disk;
    return new Map(
      medium.names(DIRECTORY).map((name) => [name, medium.bytes(`${DIRECTORY}/${name}`)]),
    );
  }
}

export class Site {
  readonly shape: Shape;
  readonly clock: Clock;
  readonly random: Random;
  readonly servers: Server[] = [];
  readonly #world: World = new World(1);
  readonly #store: MemoryStore;
  readonly #skewMs: number;
  readonly #founders: Configuration;

  constructor(from: Shape | Snapshot) {
    const snapshot = "stored" in from ? from : undefined;
    this.shape = { servers: from.servers, isTiered: from.isTiered, isSorted: from.isSorted };
    this.#skewMs = snapshot === undefined ? 0 : snapshot.nowMs - this.#world.clock().now();
    this.clock = this.#world.clock(this.#skewMs);
    this.random = this.#world.random(snapshot === undefined ? "first start" : "restart");
    this.#store = new MemoryStore(new Map(snapshot?.objects));
    for (let at = 0; at < from.servers; at++) this.add(snapshot?.stored[at]);
    const voters = this.servers.map(({ id, name }) => ({ replicaId: id, name }));
    this.#founders = { ...NO_MEMBERS, voters };
  }

  /** The server whose disk is damaged. */
  get first(): Server {
    return this.servers[0] as Server;
  }

  add(stored?: Stored): Server {
    const process = new Process(this.#world, this.random, this.#skewMs);
    const server = new Server(this.servers.length + 1, process, this.random, stored);
    this.servers.push(server);
    return server;
  }

  /** Lets time pass until `script` ends, and then ends all processes. */
  async play<T>(script: () => Promise<T>, msMax: number): Promise<T> {
    let isOver = false;
    const result = script().finally(() => (isOver = true));
    result.catch(() => undefined);
    // Steps of merges and packs wait for the event loop, so an idle world must not jump ahead of them.
    const beat = (): void => void this.#world.after(POLL_MS, beat);
    beat();
    await new Turn(true).run(
      () => !isOver && this.#world.step(msMax),
      () => undefined,
    );
    for (const { process } of this.servers) process.end();
    assert.ok(isOver, `the script hangs${this.complaints}`);
    return result;
  }

  get complaints(): string {
    return this.servers
      .flatMap(({ name, complaints }) =>
        [...complaints].slice(0, 5).map((of) => `\n${name}: ${of}`),
      )
      .join("");
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#world.after(ms, resolve));
  }

  /** Repeats `attempt` until it does not throw, or throws an error that `isTemporary` rejects. */
  async retry<T>(
    attempt: () => Promise<T> | T,
    isTemporary: (error: unknown) => boolean = () => true,
  ): Promise<T> {
    for (const endMs = this.#world.nowMs + WAIT_MS_MAX; ;) {
      try {
        return await attempt();
      } catch (error) {
        if (!isTemporary(error) || this.#world.nowMs >= endMs) throw error;
      }
      await this.sleep(POLL_MS);
    }
  }

  until(what: string, holds: () => boolean): Promise<void> {
    return this.retry(() => {
      if (!holds()) throw new Error(`timed out until ${what}`);
    });
  }

  /** Makes the first server the leader, so that it serves backups and joins. */
  lead(): Promise<void> {
    const { first } = this;
    return this.until(`${first.name} leads`, () => {
      const leader = this.servers.find(({ isUp, replica }) => isUp && replica.isLeading);
      if (leader !== first) leader?.replica.consensus.transferLeadership(first.id);
      return leader === first;
    });
  }

  /** Wires a server as the agent does. One that is not a founder joins from the archive, if there is one. */
  async start(server: Server): Promise<void> {
    const { id: replicaId, name, disk, process, observer } = server;
    const { clock } = process;
    const { random, shape } = this;
    const life = process.begin();
    const isFounder = replicaId <= shape.servers;
    await disk.makeDirectory(DIRECTORY);
    const producers = new ProducerTable();
    const log = (server.log = await Log.open({
      ...{ directory: DIRECTORY, disk, clock, random, observer, replicaId, state: producers },
      initial: { configuration: isFounder ? this.#founders : NO_MEMBERS, vote: 0 },
      segmentBytesMax: SEGMENT_BYTES,
      ...(shape.isSorted && replicaId % 2 === 1 && { sortedChunkBytes: SEGMENT_BYTES }),
      tailCacheBytesMax: 1_024,
      freeBytesMin: 0,
      toleratesMissingFiles: true,
      newState: () => new ProducerTable(),
      onFailure: (error) => server.complaints.add(`failure ${error.message}`),
    }));
    const data = dataOf(server);
    const ports = { store: this.#store, clock, random };
    const plan = shape.isTiered && !isFounder ? await planJoin(ports) : undefined;
    if (plan !== undefined) {
      server.coldArchive = String(plan.view.head.archiveId);
      await fillForJoin({ ...ports, ...plan, log, newState: () => new ProducerTable() });
    }
    if (shape.isTiered) startTiering(data, { ...ports, localBytes: LOCAL_BYTES });
    const replica = (server.replica = await Replica.start({
      ...{ log, producers, replicaId, clock, random, observer, timing: TIMING },
      describe: () => {
        const addresses = { rpcAddress: "", httpAddress: "" };
        return { ...addresses, clusterId: CLUSTER_ID, id: name, fsyncRelaxed: false };
      },
      lastSource: shape.isTiered
        ? archiveEntrySource({ ...ports, owner: () => CLUSTER_ID })
        : undefined,
      schedule: (task) => void clock.after(0, task),
      peers: {
        connect: () => undefined,
        send: (message) => {
          const to = this.servers[message.to - 1];
          if (life !== process.life || to?.isUp !== true) return;
          to.process.clock.after(1, () => to.replica.consensus.receive(message));
        },
      },
    }));
    server.isUp = true;
    const source = (server.source = packSourceOf(data, (signal) => replica.readBarrier(signal)));
    if (!shape.isTiered) return;
    const writer = new ArchiveWriter({
      ...{ ...ports, source, observer, limits: WRITER_LIMITS, reliance: relianceOf(data) },
      ...{ retentionMs: 0, intervalMs: 500, beginsTiering: () => true },
    });
    server.writer = replica.forgetter.archive = writer;
    replica.onChange(() => writer.setLeading(replica.isLeading));
    writer.setLeading(replica.isLeading);
  }

  async startAll(): Promise<void> {
    for (const server of this.servers) await this.start(server);
  }

  async stop(server: Server): Promise<void> {
    await server.writer?.close();
    await server.replica.close();
    server.isUp = false;
    await server.log.close();
    server.process.end();
  }

  async shutDown(): Promise<Snapshot> {
    for (const server of this.servers) await this.stop(server);
    const stored = this.servers.map(({ files, coldArchive }) => ({ files, coldArchive }));
    return { ...this.shape, nowMs: this.clock.now(), stored, objects: this.#store.objects };
  }
}

function dataOf(server: Server): TieredLog {
  const { log, name, id: replicaId } = server;
  const directory: TieredLog["directory"] = {
    path: DIRECTORY,
    get meta() {
      const { coldArchive } = server;
      const identity = { clusterName: "", clusterId: CLUSTER_ID, name, replicaId };
      return { formatVersion: 2, ...identity, ...(coldArchive !== undefined && { coldArchive }) };
    },
    setColdArchive: (id) => {
      server.coldArchive = id;
      return Promise.resolve();
    },
  };
  return { log, directory };
}
