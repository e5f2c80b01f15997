import { setTimeout as sleep } from "node:timers/promises";
import { ClusterClient } from "../../src/clients/node/index.ts";
import type { ClusterMember, ClusterStatus } from "../../src/clients/node/index.ts";
import type { Lab, Place } from "./lab.ts";

/** A leader with the time at which it was first observed. */
export interface Leadership {
  readonly atMs: number;
  readonly leader: string;
  readonly term: number;
}

const LOOK_MS = 200;
const ASK_TIMEOUT_MS = 1_500;
/** A server without a response for longer than this does not count as reachable. */
const SILENT_MS_MAX = 2_000;
/** A server that needs longer for its status is stalled, or its leader is. */
const PROMPT_MS_MAX = 150;
/** The leader of a healthy majority has heard from it within an election timeout. */
const HEARD_MS_MAX = 250;

/**
 * Repeatedly requests the status of the cluster from each server, and keeps the last answers.
 * Followers forward the request, so most answers are the leader's. An answer also shows that the
 * server is running.
 */
export class Watch {
  readonly leaderships: Leadership[] = [];
  readonly #lab: Lab;
  readonly #nowMs: () => number;
  readonly #last = new Map<number, ClusterStatus>();
  /** When the running request to each server began. */
  readonly #askedMs = new Map<number, number>();
  readonly #over = new AbortController();
  readonly #running: Promise<void>[];

  constructor(lab: Lab, nowMs: () => number) {
    this.#lab = lab;
    this.#nowMs = nowMs;
    this.#running = lab.places.map((place) => this.#ask(place));
  }

  /**
   * The last answer of a running server, or of the leader through it; undefined if the last request
   * failed.
   */
  status(at: number): ClusterStatus | undefined {
    return this.#last.get(at);
  }

  /** The leader of the newest known term; undefined if it is not running. */
  leader(): Place | undefined {
    const newest = this.#leaderStatus();
    return newest === undefined ? undefined : this.#lab.named(newest.answeredBy);
  }

  /** The leader's commit index; undefined without a leader. */
  commitIndex(): number | undefined {
    return this.#leaderStatus()?.commitIndex;
  }

  /** The members according to the leader. */
  members(): readonly ClusterMember[] {
    return this.#leaderStatus()?.members ?? [];
  }

  /**
   * Whether the leader reports the server as a voter that answers and has all entries up to an
   * index on disk. Whether its data is complete can only be seen in its files
   * (`segment-reader.ts`).
   */
  hasCaughtUp(at: number, index: number): boolean {
    const { name } = this.#lab.place(at);
    const entries = this.members().filter((member) => member.name === name);
    const [member] = entries;
    return (
      entries.length === 1 &&
      member?.role === "voter" &&
      member.replicaId === this.#lab.replicaId(at) &&
      (member.matchedIndex ?? 0) >= index &&
      (member.silentMs ?? Infinity) < SILENT_MS_MAX
    );
  }

  /** Whether the leader hears a majority, and no server that answered last time is slow now. */
  get isHealthy(): boolean {
    const voters = this.members().filter(({ role }) => role === "voter");
    const heard = voters.filter(({ name, isLeader, silentMs = Infinity }) => {
      const isAnswering = this.#last.has(this.#lab.named(name)?.at ?? -1);
      return isAnswering && (isLeader || silentMs < HEARD_MS_MAX);
    });
    const isSlow = ([at, askedMs]: [number, number]): boolean =>
      this.#last.has(at) && this.#nowMs() - askedMs > PROMPT_MS_MAX;
    return heard.length > voters.length / 2 && ![...this.#askedMs].some(isSlow);
  }

  async close(): Promise<void> {
    this.#over.abort();
    await Promise.all(this.#running);
  }

  /** The status of the newest term among the servers that claim to lead. */
  #leaderStatus(): ClusterStatus | undefined {
    let newest: ClusterStatus | undefined;
    for (const status of this.#last.values()) {
      if (status.leader !== status.answeredBy) continue;
      if (newest === undefined || status.term > newest.term) newest = status;
    }
    return newest;
  }

  async #ask({ at, host }: Place): Promise<void> {
    const { signal } = this.#over;
    await using client = new ClusterClient(`ipv4:${host.rpcAddress}`, {
      timeoutMs: ASK_TIMEOUT_MS,
    });
    while (!signal.aborted) {
      const isRunning = this.#lab.place(at).server !== undefined;
      this.#askedMs.set(at, this.#nowMs());
      try {
        if (isRunning) this.#note(at, await client.ask("GetStatus", {}, { signal }));
        else this.#last.delete(at);
      } catch {
        this.#last.delete(at);
      }
      this.#askedMs.delete(at);
      await sleep(LOOK_MS);
    }
  }

  #note(at: number, status: ClusterStatus): void {
    this.#last.set(at, status);
    const { leader, term, answeredBy } = status;
    if (leader !== answeredBy) return;
    if (term <= (this.leaderships.at(-1)?.term ?? 0)) return;
    this.leaderships.push({ atMs: this.#nowMs(), leader, term });
  }
}
