import { FEATURE_LEVEL_MAX } from "#base";
import type { Socket } from "node:net";
import { setImmediate as afterTurn } from "node:timers/promises";
import type { Clock, ConfigurationMember, Observer } from "#base";
import { logWire } from "#storage/log";
import type { Entry } from "#storage/log";
import type { PeerRole, Rejected } from "../peers/greeting.ts";
import type { Hello, HelloResponse, PeerIdentity } from "../peers/hello.ts";
import { dialPlain } from "../peers/link.ts";
import type { PeerDial, PeerLinkOptions } from "../peers/link.ts";
import { PeerLinks } from "../peers/links.ts";
import { PeerListener } from "../peers/listener.ts";
import type { PeerMessage } from "../peers/message.ts";
import { Mux } from "../port/mux.ts";

export type Message = PeerMessage;

export const CLUSTER_ID = "0123456789abcdef0123456789abcdef";

export interface PeerServerOptions {
  readonly name: string;
  readonly replicaId: number;
  readonly identity?: Partial<PeerIdentity>;
  readonly log?: string;
  readonly members?: () => readonly ConfigurationMember[];
  readonly identify?: (socket: Socket) => PeerRole;
  readonly rejects?: (hello: Hello) => Rejected | undefined;
  readonly handle?: (message: Message, hello: Hello) => void | Promise<void>;
  readonly onEnded?: (hello: Hello) => void;
  readonly clock?: Clock;
  readonly observer?: Observer;
  readonly dial?: PeerDial;
}

/** A server with links, a listener and a port. It records received messages. */
export class PeerServer implements AsyncDisposable {
  readonly options: PeerServerOptions;
  readonly received: Message[] = [];
  readonly responses: HelloResponse[] = [];
  readonly hellos: Hello[] = [];
  readonly failures: string[] = [];
  readonly hung: Hello[] = [];
  readonly dialled: Socket[] = [];
  readonly listener: PeerListener;
  readonly links: PeerLinks;
  unreachable = 0;
  /** The current port of each server in a test. */
  readonly #ports: Map<string, number>;
  #mux: Mux | undefined;

  constructor(ports: Map<string, number>, options: PeerServerOptions) {
    this.#ports = ports;
    this.options = options;
    const { clock, observer } = options;
    const common = {
      identity: () => this.identity,
      log: options.log ?? "default",
      wire: logWire,
      ...(clock && { clock }),
      ...(observer && { observer }),
    };
    this.listener = new PeerListener({
      ...common,
      members: options.members,
      identify: options.identify ?? (() => ({ kind: "anyPeer" })),
      rejects: options.rejects,
      onHello: (hello) => void this.hellos.push(hello),
      handle: (message, hello) => {
        this.received.push(message);
        return options.handle?.(message, hello);
      },
      onEnded: options.onEnded,
      onHung: (hello) => void this.hung.push(hello),
      onFailure: (_hello, error) => void this.failures.push(error.code),
    });
    this.links = new PeerLinks(this.linkOptions(common));
  }

  get identity(): PeerIdentity {
    const { name, replicaId, identity } = this.options;
    const own = {
      name,
      replicaId,
      featureLevelMax: FEATURE_LEVEL_MAX,
      damaged: false,
      committedIndex: 0,
    };
    return { clusterName: "proglog", clusterId: CLUSTER_ID, ...own, ...identity };
  }

  get mux(): Mux {
    if (this.#mux === undefined) throw new Error("not listening");
    return this.#mux;
  }

  linkOptions(common: Pick<PeerLinkOptions, "identity" | "log" | "wire">) {
    const { dial = dialPlain } = this.options;
    return {
      ...common,
      resolve: ({ name }: { readonly name: string }) => {
        const port = this.#ports.get(name);
        if (port === undefined) throw new Error(`${name} has no address`);
        return { host: "127.0.0.1", port };
      },
      dial: (async (address, options) => {
        const socket = (await dial(address, options)) as Socket;
        this.dialled.push(socket);
        return socket;
      }) satisfies PeerDial,
      onUnreachable: () => void (this.unreachable += 1),
      onResponse: (_member: unknown, response: HelloResponse) => void this.responses.push(response),
    };
  }

  async listen(): Promise<this> {
    this.#mux = await Mux.listen({
      host: "127.0.0.1",
      port: 0,
      protocols: [this.listener.protocol],
    });
    this.#ports.set(this.options.name, this.#mux.address.port);
    return this;
  }

  /** Closes the port and all connections, like a process that has exited. */
  async vanish(): Promise<void> {
    await this.mux.close();
  }

  connect(...servers: readonly PeerServer[]): void {
    this.links.connect(servers.map(({ options: { name, replicaId } }) => ({ name, replicaId })));
  }

  async connected(...servers: readonly PeerServer[]): Promise<void> {
    this.connect(...servers);
    await until(() => servers.every(({ options }) => this.links.isOpen(options.replicaId)));
  }

  heartbeat(to: PeerServer, readRound: number): void {
    const ends = { from: this.options.replicaId, to: to.options.replicaId };
    const message = { kind: "heartbeat", ...ends, term: 1, commit: 0, readRound } as const;
    this.links.send({ kind: "raft", log: "default", ...ends, message, freeBytes: 1 });
  }

  /** Sends entries like a leader. */
  append(to: PeerServer, entries: readonly Entry[]): void {
    const ends = { from: this.options.replicaId, to: to.options.replicaId };
    const numbers = { previousIndex: 0, previousTerm: 0, commit: 0, damageId: 0, repairIndex: 0 };
    const message = { kind: "appendEntries", ...ends, term: 1, ...numbers, entries } as const;
    this.links.send({ kind: "raft", log: "default", ...ends, message, freeBytes: 1 });
  }

  call(to: PeerServer, call: number): void {
    const ends = { from: this.options.replicaId, to: to.options.replicaId };
    const payload = new TextEncoder().encode("question");
    this.links.send({ kind: "call", log: "default", ...ends, call, method: 1, payload });
  }

  async close(): Promise<void> {
    await Promise.all([this.links.close(), this.listener.close(), this.#mux?.close()]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Returns the `readRound` of each heartbeat that the server has received, in arrival order. */
export function roundsOf({ received }: PeerServer): number[] {
  return received.flatMap((message) =>
    message.kind === "raft" && message.message.kind === "heartbeat"
      ? [message.message.readRound]
      : [],
  );
}

/** The first index of each received append, in order. */
export function indexesOf({ received }: PeerServer): number[] {
  return received.flatMap((message) =>
    message.kind === "raft" && message.message.kind === "appendEntries"
      ? [message.message.entries[0]?.index ?? 0]
      : [],
  );
}

/** Resolves when the condition is true. If it never is, the test runner's timeout fails the test. */
export async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await afterTurn();
}

/** A clock that the test advances. */
export class ManualClock implements Clock {
  ms = 0;
  readonly #timers = new Set<{ readonly at: number; readonly callback: () => void }>();

  now(): number {
    return this.ms;
  }
  monotonic(): number {
    return this.ms;
  }
  after(ms: number, callback: () => void): () => void {
    const timer = { at: this.ms + ms, callback };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }
  get timers(): number {
    return this.#timers.size;
  }
  advance(ms: number): void {
    this.ms += ms;
    for (const timer of [...this.#timers]) {
      if (timer.at <= this.ms && this.#timers.delete(timer)) timer.callback();
    }
  }
}
