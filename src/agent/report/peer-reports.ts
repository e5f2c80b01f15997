import { membersOf, ProglogError, systemClock } from "#base";
import type { Clock, ClusterStatus, ConfigurationMember } from "#base";
import type { Replica } from "#cluster/replica";
import type { PeerCalls } from "#cluster/transport";
import * as limits from "../limits.ts";

/** What a server says about itself. It is sent as JSON. */
export interface PeerReport {
  /** See `ClusterReadiness.isOutOfService`. */
  readonly isOutOfService: boolean;
  /** With its own warnings. The leader leaves it out, because followers get its status by `GetStatus`. */
  readonly status?: ClusterStatus | undefined;
}

export interface PeerReportsDeps {
  readonly replica: Pick<Replica, "replicaId" | "status">;
  readonly calls: Pick<PeerCalls, "call" | "handle">;
  /** Whether this server's connections to a replica are open. */
  readonly isConnected: (replicaId: number) => boolean;
  readonly own: () => Promise<PeerReport>;
  readonly clock?: Clock | undefined;
}

interface Peer {
  /** Resolves with the response to the open call, or when callers have waited long enough. */
  patience?: Promise<void> | undefined;
  last?: { readonly report: PeerReport; readonly atMs: number } | undefined;
}

const EMPTY = new Uint8Array(0);

/**
 * Asks the other servers how they are, for the status and for the brokers that Kafka's clients see. It asks only when
 * a caller needs to know. A frozen server does not respond for seconds, so callers wait briefly, and then get its
 * previous report.
 */
export class PeerReports {
  readonly #deps: PeerReportsDeps;
  readonly #clock: Clock;
  /** By replica id. */
  #peers = new Map<number, Peer>();

  constructor(deps: PeerReportsDeps) {
    this.#deps = deps;
    this.#clock = deps.clock ?? systemClock;
    deps.calls.handle("report", async () => Buffer.from(JSON.stringify(await deps.own())));
  }

  /** Asks all servers, except those that were in service within `ageMsMax`. */
  async refresh(ageMsMax = 0): Promise<void> {
    const others = this.#others;
    this.#peers = new Map(others.map(({ replicaId: id }) => [id, this.#peers.get(id) ?? {}]));
    const nowMs = this.#clock.monotonic();
    const waits = others.flatMap((member) => {
      const peer = this.#peers.get(member.replicaId) as Peer;
      const { last } = peer;
      if (last?.report.isOutOfService === false && nowMs - last.atMs < ageMsMax) return [];
      return [(peer.patience ??= this.#ask(member, peer))];
    });
    await Promise.all(waits);
  }

  /** Whether the other server with this name is connected and in service. A replaced one shares its name for a while. */
  isAvailable(name: string): boolean {
    return this.#others.some(
      ({ name: each, replicaId }) =>
        each === name &&
        this.#deps.isConnected(replicaId) &&
        this.#peers.get(replicaId)?.last?.report.isOutOfService !== true,
    );
  }

  /** The recent statuses of the followers. */
  get statuses(): ClusterStatus[] {
    const sinceMs = this.#clock.monotonic() - limits.leaderStatusAgeMsMax;
    return [...this.#peers.values()].flatMap(({ last }) =>
      last !== undefined && last.atMs >= sinceMs ? (last.report.status ?? []) : [],
    );
  }

  get #others(): ConfigurationMember[] {
    const { replicaId: ownId, status } = this.#deps.replica;
    return membersOf(status.configuration).filter(({ replicaId }) => replicaId !== ownId);
  }

  #ask(member: ConfigurationMember, peer: Peer): Promise<void> {
    return new Promise((resolve, reject) => {
      const cancel = this.#clock.after(limits.peerReportWaitMs, resolve);
      const end = (report: PeerReport): void => {
        cancel();
        peer.patience = undefined;
        peer.last = { report, atMs: this.#clock.monotonic() };
        resolve();
      };
      this.#deps.calls
        .call(member, "report", EMPTY, { timeoutMs: limits.peerReportTimeoutMs })
        .then((bytes) => JSON.parse(Buffer.from(bytes).toString()) as PeerReport)
        .then(end, (error: unknown) => {
          if (!(error instanceof ProglogError)) reject(ProglogError.from(error));
          // Servers before 0.6.0 make no reports, so only their connections count.
          end({ isOutOfService: ProglogError.from(error).code !== "UNKNOWN_METHOD" });
        });
    });
  }
}
