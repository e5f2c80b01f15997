import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { reconnectDelayMsMax } from "../../src/clients/node/limits.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { clockEnvironment, setClock } from "./clocks.ts";
import { Disks } from "./disks.ts";
import { isKnownEnding } from "./known-endings.ts";
import { Program } from "./program.ts";
import type { Ending } from "./program.ts";
import { makeWires } from "./wires.ts";
import type { Host, Wires } from "./wires.ts";

/** The place of one server. Its name, host and disk are permanent; its process can be restarted. */
export interface Place {
  readonly at: number;
  readonly name: string;
  readonly host: Host;
  readonly dataDir: string;
  readonly clockFile: string;
  server: Program | undefined;
  /** It has not been upgraded yet. */
  isRelease: boolean;
  /** A fault has flipped bits on its disk, and they may not be repaired yet. */
  hasFlippedBits: boolean;
  /** The fault that has reserved the server. */
  holder: string | undefined;
  /** The ways in which the process may end now without being stopped by the test. */
  mayEnd: readonly Ending[];
}

/** Each server of this version has its own rack, so it serves Kafka consumers as a follower too. */
export const rackOf = ({ at }: Place): string => `rack-${at}`;

export interface LabOptions {
  readonly folder: string;
  /**
   * The initial servers of the cluster. There is one additional place, for a server that joins and
   * leaves.
   */
  readonly replicas: number;
  /** The command line's `main.js`, in `dist/` or in a copy with a planted bug. */
  readonly main: string;
  /** That of the last release, with which the initial servers begin. Default: `main`. */
  readonly releaseMain?: string | undefined;
  readonly isTiered?: boolean | undefined;
  readonly wires?: Wires["kind"] | undefined;
}

/** Low, so that a few megabytes leave a server behind for seconds. */
export const CATCH_UP_BYTES_PER_SECOND: number = 1024 * 1024;
/** The number of hosts for other programs. They follow those of the places in `wires.hosts`. */
const GUESTS = 3;
/** `AAECAwQF…`: gossip outside of loopback is always encrypted. */
const GOSSIP_KEY = Buffer.from(Array.from({ length: 32 }, (_, i) => i)).toString("base64");
/** Segments are small, so that there are many to damage, delete and copy. */
export const SEGMENT_BYTES: number = 16 * 1024;
const FLAGS = [
  ...["--insecure", "--log-level", "info", "--kafka-group-delay", "0"],
  ...["--catch-up-bytes-per-second", String(CATCH_UP_BYTES_PER_SECOND)],
];
/** The table of keys is so small that rounds need several passes. */
const COMPACTION = [
  "--compaction-interval",
  "500ms",
  "--compaction-key-table-bytes",
  "1KiB",
] as const;
const LOCAL_SEGMENTS = 8;
const LOG_FORMAT = ["--log-format", "json", "--gossip-key", GOSSIP_KEY] as const;

const SLOWNESS_MODULE = new URL("slowness.mjs", import.meta.url).href;
const OPERATOR_TIMEOUT_MS = 5_000;
/** Known endings are rare, so more of them in one run mean that a restart does not help. */
const RESTARTS_MAX = 3;

/**
 * The servers with their network and disks. It records what happens to them, and starts no faults
 * itself.
 */
export class Lab {
  readonly places: readonly Place[];
  readonly replicas: number;
  readonly wires: Wires;
  readonly disks: Disks;
  /** Servers that ended although the test did not stop them. */
  readonly surprises: string[] = [];
  readonly main: string;
  readonly folder: string;
  /** The directory of the continuous archive. */
  readonly archive: string;
  /** Servers of this version start with `--local-bytes`. */
  isTiered: boolean;
  /** The current delay of each fsync. */
  syncMs = 0;
  /** The `performance.now()` until which a server's clock was a day ahead or behind. Infinity while it is. */
  dayOffUntilMs = 0;
  /** For the next starts. */
  segmentBytes: number = SEGMENT_BYTES;
  readonly #releaseMain: string | undefined;
  readonly #slownessFile: string;
  #isClosing = false;
  #restarts = 0;

  private constructor(options: LabOptions, wires: Wires, disks: Disks) {
    this.replicas = options.replicas;
    this.main = options.main;
    this.folder = options.folder;
    this.archive = join(options.folder, "archive");
    this.#releaseMain = options.releaseMain;
    this.#slownessFile = join(options.folder, "slowness.json");
    this.setSlowness({});
    this.isTiered = options.isTiered ?? false;
    this.wires = wires;
    this.disks = disks;
    this.places = wires.hosts.slice(0, options.replicas + 1).map((host, at) => {
      const clockFile = join(options.folder, `clock-${at}`);
      setClock(clockFile, 0);
      const dataDir = join(disks.folders[at] ?? "", "data");
      const place = { at, name: `server-${at}`, host, dataDir, clockFile, hasFlippedBits: false };
      const isRelease = options.releaseMain !== undefined && at < options.replicas;
      return { ...place, isRelease, server: undefined, holder: undefined, mayEnd: [] };
    });
  }

  static async open(options: LabOptions): Promise<Lab> {
    mkdirSync(options.folder, { recursive: true });
    const wires = await makeWires(options.replicas + 1 + GUESTS, options.wires);
    return new Lab(options, wires, new Disks(options.folder, options.replicas + 1));
  }

  /** The initial servers of the cluster. */
  get core(): readonly Place[] {
    return this.places.slice(0, this.replicas);
  }

  get addresses(): readonly string[] {
    return this.core.map(({ host }) => host.rpcAddress);
  }

  get isUpgraded(): boolean {
    return this.places.every(({ isRelease }) => !isRelease);
  }

  place(at: number): Place {
    const place = this.places[at];
    if (place === undefined) throw new Error(`there is no place ${at}`);
    return place;
  }

  named(name: string): Place | undefined {
    return this.places.find((place) => place.name === name);
  }

  /** A client of the cluster, which finds the leader. */
  client(timeoutMs?: number, attemptsMax?: number): Client {
    return connect(this.addresses.join(","), { timeoutMs, retry: { attemptsMax } });
  }

  /** A client of one server, which does not look for others. */
  only(at: number, timeoutMs?: number): Client {
    const address = `ipv4:${this.place(at).host.rpcAddress}`;
    return connect(address, timeoutMs === undefined ? {} : { timeoutMs });
  }

  /** An operator of the cluster. `log`: the topic of `DeleteBefore` and `SetRetention`. */
  operator(log?: string, timeoutMs: number = OPERATOR_TIMEOUT_MS): ClusterClient {
    return new ClusterClient(this.addresses.join(","), { log, timeoutMs });
  }

  /** Delays the fsyncs of all servers, and the messages between them. It also holds for later starts. */
  setSlowness(slowness: { readonly syncMs?: number; readonly roundTripMs?: number }): void {
    this.syncMs = slowness.syncMs ?? 0;
    writeFileSync(this.#slownessFile, JSON.stringify({ syncMs: 0, roundTripMs: 0, ...slowness }));
  }

  start(at: number): void {
    // A fault of a failed run may still end.
    if (this.#isClosing) return;
    const place = this.place(at);
    if (place.server !== undefined) throw new Error(`${place.name} runs already`);
    const { name, host, dataDir, clockFile } = place;
    const others = this.places.filter((other) => other !== place);
    const seeds = others.map(({ host }) => `${host.address}:${host.gossipPort}`);
    const flags = ["--data-dir", dataDir, "--node-name", name, ...FLAGS, ...LOG_FORMAT];
    flags.push(...COMPACTION, "--archive", this.archive, "--kafka-port", String(host.kafkaPort));
    // Packs are merged only after this time, and a restarted leader may have to measure it anew. With tiering,
    // merges also queue behind cold reads, so they need most of the few seconds that a term lasts in a storm.
    flags.push("--archive-retention", this.isTiered ? "1s" : "5s");
    flags.push("--rpc-port", String(host.rpcPort), "--advertise-rpc-addr", host.rpcAddress);
    flags.push("--bind-addr", `${host.address}:${host.gossipPort}`);
    flags.push("--segment-bytes", String(this.segmentBytes));
    flags.push("--start-join-addrs", seeds.join(","));
    if (this.isTiered) flags.push("--local-bytes", String(LOCAL_SEGMENTS * this.segmentBytes));
    flags.push("--rack", rackOf(place));
    // The initial servers always start with the same flags, even without data.
    if (at < this.replicas) flags.push("--bootstrap-expect", String(this.replicas));
    const env = clockEnvironment(clockFile);
    env["NODE_OPTIONS"] = `${env["NODE_OPTIONS"] ?? ""} --import=${SLOWNESS_MODULE}`;
    env["CHAOS_SLOWNESS_FILE"] = this.#slownessFile;
    const server = new Program({
      main: (place.isRelease ? this.#releaseMain : undefined) ?? this.main,
      args: ["agent", ...flags],
      under: host.under,
      env,
      logFile: join(this.folder, `${name}.log`),
    });
    place.server = server;
    void server.ended.then((how) => this.#ended(place, server, how));
  }

  /** Sends a signal to a server. Resolves when its process has ended. */
  async end(at: number, signal: NodeJS.Signals): Promise<Ending | undefined> {
    const place = this.place(at);
    const { server } = place;
    if (server === undefined) return undefined;
    place.server = undefined;
    server.signal(signal);
    // A process stopped by SIGSTOP handles no other signal.
    if (signal !== "SIGKILL") server.signal("SIGCONT");
    return await server.ended;
  }

  /**
   * Shuts a server down within a time limit, or kills it. Returns whether it shut down regularly.
   */
  async stop(at: number, patienceMs: number): Promise<boolean> {
    const place = this.place(at);
    const { server } = place;
    if (server === undefined) return false;
    const force = setTimeout(() => server.signal("SIGKILL"), patienceMs);
    const how = await this.end(at, "SIGTERM");
    clearTimeout(force);
    // A process that has just started has no signal handlers yet.
    const isExpected = how === 0 || how === "SIGKILL" || how === "SIGTERM";
    if (!isExpected && !isKnownEnding(place, how, server.lastWords())) {
      this.#surprise(place, server, how);
    }
    return how === 0;
  }

  /** Deletes its data. It also gets this version, as a new machine does during an upgrade. */
  wipe(at: number): void {
    this.disks.wipe(at);
    this.place(at).isRelease = false;
  }

  /** The replica id in its data directory; undefined if it is not written yet. */
  replicaId(at: number): number | undefined {
    try {
      const text = readFileSync(join(this.place(at).dataDir, "meta.json"), "utf8");
      return (JSON.parse(text) as { readonly replicaId: number }).replicaId;
    } catch {
      return undefined;
    }
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    await Promise.all(this.places.map(({ at }) => this.end(at, "SIGKILL")));
    this.disks.close();
    // grpc-js makes one more attempt for a closed `ipv4:` channel. Once the network is gone, nothing would reject that
    // attempt, and it would keep this process alive for two minutes.
    await sleep(1.5 * reconnectDelayMsMax);
    await this.wires.close();
  }

  #ended(place: Place, server: Program, how: Ending): void {
    if (place.server !== server || this.#isClosing) return;
    place.server = undefined;
    if (place.mayEnd.includes(how)) return;
    const isKnown = isKnownEnding(place, how, server.lastWords());
    if (isKnown && this.#restarts++ < RESTARTS_MAX) this.start(place.at);
    else this.#surprise(place, server, how);
  }

  #surprise({ name }: Place, server: Program, how: Ending | undefined): void {
    this.surprises.push(`${name} ended unexpectedly (${how ?? "?"}): ${server.lastWords()}`);
  }
}
