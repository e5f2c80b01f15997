import type { Socket } from "node:net";
import { assert, systemClock } from "../base/index.ts";
import type { CallObserver } from "../base/index.ts";
import type { KafkaServices } from "./call.ts";
import { KafkaConnection } from "./connection.ts";
import { Coordinator } from "./coordinator.ts";
import type { CoordinatorOptions } from "./coordinator.ts";
import { GroupAccess } from "./group-admin-access.ts";
import { GroupLagMetrics } from "./group-admin-metrics.ts";
import { GroupAdmin } from "./group-admin.ts";
import * as limits from "./limits.ts";
import { processRoom } from "./room.ts";

export interface KafkaServerOptions
  extends
    Omit<KafkaServices, "coordinator">,
    Pick<CoordinatorOptions, "onLeaderChange" | "initialDelayMs"> {
  /** Observes all requests, for metrics, traces and the access log. */
  readonly calls: CallObserver;
}

/** Answers Kafka's clients. It does not listen itself: `accept` receives their connections. */
export class KafkaServer {
  readonly #options: KafkaServerOptions;
  readonly #connections = new Map<Socket, KafkaConnection>();
  readonly #refusals = new Set<string>();
  /** Answers the commands of operators about consumer groups, also without a Kafka port. */
  readonly groups: GroupAdmin;
  readonly #lag: GroupLagMetrics;
  #isDraining = false;
  #coordinator: Coordinator | undefined;

  constructor(options: KafkaServerOptions) {
    this.#options = options;
    const { log, observer } = options;
    const access = new GroupAccess({
      running: () => this.#coordinator,
      open: () => this.#openCoordinator(),
    });
    this.groups = new GroupAdmin(log, access);
    this.#lag = new GroupLagMetrics({ log, observer, table: () => this.#coordinator?.table });
  }

  /** Updates the metrics of the groups. */
  updateMetrics(): Promise<void> {
    this.#coordinator?.updateUsage();
    return this.#lag.update();
  }

  /** Begins to coordinate groups when this server leads. Call this before `accept`. */
  start(): void {
    this.#coordinator = this.#openCoordinator();
  }

  #openCoordinator(): Coordinator {
    return new Coordinator({ ...this.#options, clock: systemClock });
  }

  accept(socket: Socket): void {
    if (this.#isDraining) {
      socket.destroy();
      return;
    }
    const { calls } = this.#options;
    const coordinator = this.#coordinator;
    assert(coordinator !== undefined, "the server has started");
    const services = { ...this.#options, coordinator };
    const onRefused = (reason: string, client: string): void => this.#refused(reason, client);
    const room = processRoom();
    const connection = new KafkaConnection(socket, { services, calls, room, onRefused });
    this.#connections.set(socket, connection);
    socket.on("close", () => this.#connections.delete(socket));
  }

  /** Answers running requests and closes all connections. */
  async drain(timeoutMs: number = limits.drainTimeoutMs): Promise<void> {
    this.#isDraining = true;
    this.#coordinator?.close();
    const closed = [...this.#connections].map(
      ([socket, connection]) =>
        new Promise((resolve) => {
          socket.on("close", resolve);
          connection.drain(timeoutMs);
        }),
    );
    await Promise.all(closed);
  }

  /** Clients connect again at once, so each cause is logged only once. */
  #refused(reason: string, client: string): void {
    const { observer } = this.#options;
    observer.count("kafka_connections_refused_total");
    const key = `${client} ${reason}`;
    if (this.#refusals.has(key) || this.#refusals.size >= limits.kafkaRefusalsLoggedMax) return;
    this.#refusals.add(key);
    observer.log("warn", "kafka.connection-refused", {
      reason,
      client: client.slice(0, limits.errorTextCharsMax),
    });
  }
}
