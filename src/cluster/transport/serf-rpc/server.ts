import type { Socket } from "node:net";
import { assert, ProglogError, systemClock } from "#base";
import type { Clock } from "#base";
import * as limits from "../limits.ts";
import { isLoopbackIp, resolveHost } from "../port/address.ts";
import { openPort } from "../port/listen.ts";
import type { OpenPort } from "../port/listen.ts";
import { IpcConnection } from "./connection.ts";
import type { IpcLog } from "./log.ts";
import type { IpcMembership } from "./membership.ts";

export interface IpcServerOptions {
  /** Must be a loopback address, because the protocol is not encrypted. */
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
  /** The token that clients must send. If undefined or empty, none is required. */
  readonly authKey?: string | undefined;
  readonly membership: IpcMembership;
  /**
   * Implements `serf leave`, and resolves once the server has left gossip. The default leaves gossip and nothing else.
   */
  readonly leave?: (() => Promise<void>) | undefined;
  readonly log: IpcLog;
  readonly clock?: Clock | undefined;
}

/**
 * Serves `serf` CLI commands, such as `serf members -rpc-addr`. Implements version 1 of the Serf agent's RPC protocol.
 * Source: Serf, cmd/serf/command/agent/ipc.go, and the page "RPC Protocol" in its documentation.
 */
export class IpcServer implements AsyncDisposable {
  #port: OpenPort | undefined;
  readonly #options: IpcServerOptions;
  readonly #connections = new Map<Socket, IpcConnection>();

  /**
   * Throws `ADDRESS_IN_USE`, or `CONFIGURATION` if the address is not loopback or not available.
   */
  static async listen(options: IpcServerOptions): Promise<IpcServer> {
    const [ip = new Uint8Array(4)] = await resolveHost(options.host).catch(() => []);
    if (!isLoopbackIp(ip)) {
      const sentence = `Serf's RPC cannot listen on ${options.host}: it is not encrypted, so it requires a loopback address`;
      throw new ProglogError("CONFIGURATION", sentence);
    }
    const server = new IpcServer(options);
    const { host, port, log: observer } = options;
    const accept = (socket: Socket): void => server.#accept(socket);
    server.#port = await openPort({ host, port, purpose: "Serf's RPC", observer, accept });
    return server;
  }

  private constructor(options: IpcServerOptions) {
    this.#options = options;
  }

  get port(): number {
    assert(this.#port !== undefined, "a server is returned only after its port is open");
    return this.#port.address.port;
  }

  /** Stops listening and closes all connections. Requests in progress get a short grace period. */
  async close(): Promise<void> {
    this.#port?.stop();
    const closed = [...this.#connections.keys()].map(
      (socket) => new Promise((resolve) => socket.on("close", resolve)),
    );
    for (const connection of this.#connections.values()) connection.close();
    await Promise.all(closed);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #accept(socket: Socket): void {
    socket.on("error", () => socket.destroy());
    if (this.#connections.size >= limits.ipcConnectionsMax) {
      this.#options.log.count("ipc_connections_refused_total");
      socket.destroy();
      return;
    }
    const { membership, log, authKey = "", clock = systemClock } = this.#options;
    const { leave = () => membership.leave() } = this.#options;
    const connection = new IpcConnection(socket, { membership, log, leave, authKey, clock });
    this.#connections.set(socket, connection);
    socket.on("close", () => this.#connections.delete(socket));
    connection.start();
  }
}
