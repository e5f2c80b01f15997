import { below, type Random } from "../../src/base/index.ts";
import type { Fleet } from "../cluster/fleet.ts";
import type { Host } from "../cluster/host.ts";
import type { Play } from "../harness/index.ts";
import { type Backfill, describeBackfill } from "./backfill.ts";
import type { WritingClients } from "./clients.ts";
import type { Writer } from "./writer.ts";

/** The greedy writer keeps as much in flight as the cluster commits in this time. */
const BACKLOG_MS = 3_000;
/** Each connection must still have appends in the queue while others are being committed. */
const DEPTH_MIN = 4;
const SMALL_BYTES = 200;
const SMALL_PAUSE_MS_MAX = 200;
/** What a client may append in one turn, unless its batches are larger. */
const TURN_BYTES = 128 * 1_024;
/** The turns that can be uncommitted or on the way when a small append arrives. */
const TURNS_AHEAD = 3;
/** The turns that can be ahead of it on the way from a follower to the leader. */
const LINK_TURNS = 5;
/** A forwarded append, some fsyncs and a segment roll, without any load. */
const IDLE_MS = 50;
const ROUND_TRIPS = 4;
const BANDWIDTH_USED_MIN = 0.8;
/** Forwarded appends take turns twice. Within seconds, their shares also vary with the queue between the two. */
const FORWARDED_SHARE_TOLERANCE = 0.5;

interface Neighbour {
  readonly writer: Writer;
  /** The turns of the greedy writer that can come before its own: one for each sibling, at each level. */
  readonly turns: number;
  /** Whether its principal or client id is the greedy writer's, and has to take turns with other large writers. */
  readonly sharesTurns: boolean;
}

/** The connections of a greedy writer, its neighbours with small appends, and the rules for both. */
export class Load {
  readonly #backfill: Backfill;
  readonly #fleet: Fleet;
  /** By principal and client id. */
  readonly #greedy: readonly (readonly (readonly Writer[])[])[];
  readonly #neighbours: readonly Neighbour[];

  constructor(backfill: Backfill, fleet: Fleet, clients: WritingClients, random: Random) {
    this.#backfill = backfill;
    this.#fleet = fleet;
    const { host, shape, batchBytes, bytesPerSecond } = backfill;
    const batches = (bytesPerSecond * BACKLOG_MS) / 1_000 / batchBytes;
    const depth = Math.max(DEPTH_MIN, Math.ceil(batches / sum(shape.flat())));
    const large = { host, appendBytes: batchBytes, depth, pauseMsMax: 0 };
    this.#greedy = shape.map((ids, p) =>
      ids.map((connections, i) =>
        Array.from({ length: connections }, (_, c) => {
          const sender = { subject: `p${p}`, clientId: `i${i}`, connection: `${p}.${i}.${c}` };
          return clients.startWriter({ ...large, sender });
        }),
      ),
    );
    const small = { appendBytes: SMALL_BYTES, depth: 1, pauseMsMax: SMALL_PAUSE_MS_MAX };
    const [ids = []] = shape;
    const places = [
      { subject: "other", clientId: "i0", ancestorTurns: 1, siblings: shape.length },
      { subject: "p0", clientId: "other", ancestorTurns: shape.length, siblings: ids.length },
      {
        subject: "p0",
        clientId: "i0",
        ancestorTurns: shape.length * ids.length,
        siblings: ids[0] ?? 0,
      },
    ];
    const isLinkShared = backfill.bottleneck === "all links" && host !== fleet.leader();
    this.#neighbours = places.flatMap(({ ancestorTurns, siblings, ...names }, at) => {
      const others = fleet.machines.filter((other) => other !== host);
      return [host, others[below(random, others.length)] as Host].map((own) => {
        const sender = { ...names, connection: `small ${at}` };
        return {
          writer: clients.startWriter({ ...small, host: own, sender }),
          turns: ancestorTurns * siblings + (own === host && isLinkShared ? LINK_TURNS : 0),
          sharesTurns: ancestorTurns > 1,
        };
      });
    });
  }

  get isIdle(): boolean {
    return this.#writers.every(({ isIdle }) => isIdle);
  }

  /** Whether each of the greedy writer's connections has had two turns. */
  get isWarm(): boolean {
    const bytes = 2 * this.#turnBytes;
    return this.#greedy.flat(2).every((writer) => writer.acknowledgedBytes(0) >= bytes);
  }

  stop(): void {
    for (const writer of this.#writers) writer.stop();
  }

  /** Lets time pass. F1 ends it early, because a new leader may have no bottleneck. */
  async run(play: Play, ms: number, isEnough: () => boolean = () => false): Promise<void> {
    const writers = this.#writers;
    const failed = (): Writer | undefined => writers.find(({ failure }) => failure !== undefined);
    await play.run(ms, () => isEnough() || failed() !== undefined);
    const { name, failure } = failed() ?? {};
    if (play.violations.length > 0) return;
    this.expect("F1", failure === undefined, `an append of ${name} failed: ${failure}`);
  }

  /** F2 and F3, for the time since `fromMs`. A join slows the large writers, and neighbours that share their turns. */
  checkWaits(fromMs: number, { isJoin = false } = {}): void {
    const backlogMs = Math.max(...this.#greedy.flat(2).map((each) => each.longestWaitMs(0)));
    this.expect(
      "F2",
      backlogMs >= 0.8 * BACKLOG_MS,
      `the backlog is only ${Math.round(backlogMs)} ms`,
    );
    const { roundTripMs } = this.#backfill;
    for (const { writer, turns, sharesTurns } of this.#neighbours) {
      if (isJoin && sharesTurns) continue;
      const limitMs = IDLE_MS + ROUND_TRIPS * roundTripMs + (TURNS_AHEAD + turns) * this.#turnMs;
      const waitMs = writer.longestWaitMs(fromMs);
      const message = `a small append of ${writer.name} waited ${Math.round(waitMs)} ms, more than ${Math.round(limitMs)}`;
      this.expect("F3", waitMs <= limitMs, message);
    }
  }

  /** F4 and F5, for the time since `fromMs`. */
  checkBandwidth(fromMs: number): void {
    const bytesOf = (writers: readonly Writer[]): number =>
      sum(writers.map((writer) => writer.acknowledgedBytes(fromMs)));
    const seconds = (this.#fleet.world.nowMs - fromMs) / 1_000;
    const used = bytesOf(this.#greedy.flat(2)) / seconds / this.#backfill.bytesPerSecond;
    const message = `the writer gets only ${Math.round(100 * used)} % of the bandwidth`;
    // If a single batch takes long, the leader keeps only one in flight. Each one then costs a round trip too.
    const usable = this.#turnMs / (this.#turnMs + this.#backfill.roundTripMs);
    this.expect("F4", used >= BANDWIDTH_USED_MIN * usable, message);
    const tolerance = this.#backfill.host === this.#fleet.leader() ? 0 : FORWARDED_SHARE_TOLERANCE;
    const principals = this.#greedy.map((ids) => ids.flat());
    const connections = this.#greedy.flat().map((writers) => writers.map((writer) => [writer]));
    for (const siblings of [principals, ...this.#greedy, ...connections]) {
      const shares = siblings.map(bytesOf);
      const isEqual =
        (1 - tolerance) * Math.max(...shares) - Math.min(...shares) <= 2 * this.#turnBytes;
      this.expect("F5", isEqual, `the writers that take turns got ${shares.join(", ")} bytes`);
    }
  }

  /** F6. */
  checkOrder(): void {
    for (const { name, isInOrder } of this.#writers) {
      this.expect("F6", isInOrder, `the appends of ${name} are out of order`);
    }
  }

  expect(rule: string, holds: boolean, message: string): void {
    if (holds) return;
    const leader = this.#fleet.leader()?.name ?? "none";
    this.#fleet.report(
      rule,
      `${message}; with the leader ${leader}, ${describeBackfill(this.#backfill)}`,
    );
  }

  get #writers(): Writer[] {
    return [...this.#greedy.flat(2), ...this.#neighbours.map(({ writer }) => writer)];
  }

  get #turnBytes(): number {
    return Math.max(TURN_BYTES, this.#backfill.batchBytes);
  }

  get #turnMs(): number {
    return (1_000 * this.#turnBytes) / this.#backfill.bytesPerSecond;
  }
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
