import { below, chance, type Random } from "../../src/base/index.ts";
import type { Api, ApiTable } from "../../src/protocols/kafka/api.ts";
import {
  decodeResponseHeader,
  encodeRequestHeader,
} from "../../src/protocols/kafka/messages/index.ts";
import { WireReader, WireWriter } from "../../src/protocols/kafka/wire.ts";
import { exponential } from "../world/index.ts";
import type { Broker } from "./broker.ts";
import { ServerSocket } from "./socket.ts";
import type { Stage } from "./stage.ts";

const REQUEST_TIMEOUT_MS = 300;
const DELAY_MS_MEAN = 2;
const LATE_MS_MAX = 2_000;
/** The share of requests with which a late one arrives in the same turn. */
const ESCORT_SHARE = 0.2;
/** The share of connections to any server, as after old metadata. */
const STRAY_SHARE = 0.15;
const LENGTH_BYTES = 4;

/** What the network does to a request. */
export type Fate = "normal" | "late" | "unanswered";

export type Request<Table extends ApiTable> = Parameters<Api<Table>["encodeRequest"]>[1];
export type Response<Table extends ApiTable> = ReturnType<Api<Table>["decodeResponse"]>;

/** The network between the clients and the servers. Partitions of the servers do not affect it. */
export class ClientNetwork {
  readonly stage: Stage;
  readonly random: Random;
  /** Clients find the leader, and late requests wait for the script. */
  isScripted = false;
  readonly #sockets: ServerSocket[] = [];

  constructor(stage: Stage) {
    this.stage = stage;
    this.random = stage.world.random("clients' network");
  }

  carry(arrive: () => void): void {
    this.stage.world.after(exponential(this.random, DELAY_MS_MEAN), arrive);
  }

  socket(send: (bytes: Buffer | undefined) => void): ServerSocket {
    const socket = new ServerSocket(this.#sockets.length + 1, send);
    this.#sockets.push(socket);
    return socket;
  }

  drawFate(): Fate {
    const { lateShare, unansweredShare } = this.stage.mixture;
    if (chance(this.random, lateShare)) return "late";
    return chance(this.random, unansweredShare) ? "unanswered" : "normal";
  }

  drawBroker(): Broker {
    const { brokers, leader } = this.stage;
    const any = brokers[below(this.random, brokers.length)] as Broker;
    return !this.isScripted && chance(this.random, STRAY_SHARE) ? any : (leader ?? any);
  }

  /** Ends the real timers of the servers' connections, also of processes that were killed. */
  close(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** The late requests of one client. Each function delivers one, once. */
export type LateRequests = Set<() => void>;

/** A client's connection for one purpose. After a failure, the next request opens another one. */
export class Route {
  readonly #network: ClientNetwork;
  readonly #late: LateRequests;
  #connection: Connection | undefined;

  constructor(network: ClientNetwork, late: LateRequests = new Set()) {
    this.#network = network;
    this.#late = late;
  }

  /** Undefined if there is no answer in time. The request may then still be carried out. */
  async ask<Table extends ApiTable>(
    api: Api<Table>,
    apiVersion: number,
    request: Request<Table>,
    fate: Fate = this.#network.drawFate(),
  ): Promise<Response<Table> | undefined> {
    const network = this.#network;
    if (this.#connection === undefined && !(await this.connect(network.drawBroker()))) {
      return undefined;
    }
    const connection = this.#connection as Connection;
    const header = { apiKey: api.key, apiVersion, correlationId: 0, clientId: null };
    const writer = new WireWriter();
    writer.int32(0);
    encodeRequestHeader(writer, header);
    api.encodeRequest(writer, request, apiVersion);
    const frame = Buffer.concat(writer.finish());
    frame.writeInt32BE(frame.length - LENGTH_BYTES);
    const deliver = (): void => connection.deliver(api.name, frame);
    if (fate !== "late") network.carry(() => this.#escort(deliver));
    const answer = await connection.answer(fate === "unanswered");
    if (answer === undefined) {
      if (fate === "late") this.#abandonWith(connection, deliver);
      else this.close();
      return undefined;
    }
    const reader = new WireReader(answer.subarray(LENGTH_BYTES));
    decodeResponseHeader(reader, header);
    return api.decodeResponse(reader, apiVersion);
  }

  /** Clients wait for a handshake, so a server accepts their connections in order. */
  async connect(broker: Broker): Promise<boolean> {
    this.#connection = new Connection(this.#network, broker);
    if ((await this.#connection.answer(false)) !== undefined) return true;
    this.close();
    return false;
  }

  close(): void {
    this.#connection?.end();
    this.#connection = undefined;
  }

  /** Delivers a request, sometimes directly before or behind a late one. */
  #escort(deliver: () => void): void {
    const { random, isScripted } = this.#network;
    const [late] =
      !isScripted && this.#late.size > 0 && chance(random, ESCORT_SHARE) ? this.#late : [];
    const order = late !== undefined && chance(random, 0.5) ? [late, deliver] : [deliver, late];
    for (const each of order) each?.();
  }

  #abandonWith(connection: Connection, deliver: () => void): void {
    const { stage, random, isScripted } = this.#network;
    const release = (): void => {
      if (!this.#late.delete(release)) return;
      stage.count("lateRequests");
      deliver();
      connection.end();
    };
    this.#connection = undefined;
    this.#late.add(release);
    if (!isScripted) stage.world.after(below(random, LATE_MS_MAX), release);
  }
}

/** One connection, with at most one request in flight. Its first answer is the handshake. */
class Connection {
  readonly #network: ClientNetwork;
  readonly #broker: Broker;
  /** The life of the server's process. */
  readonly #life: number;
  readonly #socket: ServerSocket;
  #isClosed = false;
  #receive: ((bytes: Buffer | undefined) => void) | undefined;

  constructor(network: ClientNetwork, broker: Broker) {
    this.#network = network;
    this.#broker = broker;
    this.#life = broker.machine.process.life;
    const send = (bytes: Buffer | undefined): void => {
      if (this.#life !== broker.machine.process.life) return;
      network.carry(() => {
        this.#isClosed ||= bytes === undefined;
        this.#receive?.(bytes);
      });
    };
    this.#socket = network.socket(send);
    network.carry(() =>
      this.#atServer(() => {
        const { served } = broker;
        served?.server.accept(this.#socket as never);
        if (served === undefined) this.#socket.destroy();
        else send(Buffer.alloc(0));
      }),
    );
  }

  answer(isLost: boolean): Promise<Buffer | undefined> {
    return new Promise((resolve) => {
      const timeoutMs = this.#isClosed ? 0 : REQUEST_TIMEOUT_MS;
      const cancel = this.#network.stage.world.after(timeoutMs, () => resolve(undefined));
      this.#receive = (bytes) => {
        if (isLost && bytes !== undefined) return;
        cancel();
        resolve(bytes);
      };
    });
  }

  deliver(name: string, frame: Buffer): void {
    this.#atServer(() => {
      this.#network.stage.world.note(name, this.#broker.machine.number, this.#socket.remotePort);
      this.#socket.emit("data", frame);
    });
  }

  /** The client's end arrives long after its last request, so that the server works on that. */
  end(): void {
    this.#network.stage.world.after(REQUEST_TIMEOUT_MS, () =>
      this.#atServer(() => this.#socket.emit("end")),
    );
  }

  #atServer(action: () => void): void {
    const { process } = this.#broker.machine;
    if (!process.isUp) return;
    process.run(this.#life, () => !this.#socket.destroyed && action(), true);
  }
}
