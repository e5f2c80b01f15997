import type { AddressInfo } from "node:net";
import { hostname } from "node:os";
import { formatAddress, ProglogError, silentCallObserver } from "#base";
import type { CallObserver, Observer, TopicSettings } from "#base";
import type { GroupService } from "#groups/kafka/driver";
import { GrpcServer } from "#protocols/grpc";
import { CONSOLE_PATH, HttpGateway } from "#protocols/http";
import type { HttpGatewayOptions } from "#protocols/http";
import { KafkaServer, sniffKafka } from "#protocols/kafka";
import type {
  BackupControl,
  ClusterControl,
  ExternalPort,
  Gate,
  Tails,
  Transactions,
} from "#server/service";
import { http1Protocol, http2Protocol, Mux, processSlots } from "#cluster/transport";
import type { Protocol } from "#cluster/transport";
import { acceptedHosts, ownHosts, registryHosts } from "./accepted-hosts.ts";
import { explainTakenAddress, KAFKA_PORT } from "./config/settings.ts";
import type { AgentConfig, SettingName } from "./config/settings.ts";
import { parseAddress } from "./config/values.ts";
import { ConnectionShares } from "./connection-shares.ts";
import * as baseLimits from "../base/limits.ts";
import type { Security } from "./security.ts";
import type { TestSeam } from "./test-seam.ts";

/** The hosts of the port for Kafka's clients. */
export interface KafkaListener {
  /** The address to listen on. */
  readonly host: string;
  /** The name or address that clients connect to. */
  readonly advertisedHost: string;
}

/** The open ports, as `host:port`, with the host name of this machine in place of 0.0.0.0 or ::. See `Agent`. */
export interface ListenerAddresses {
  readonly rpcAddress: string;
  readonly httpAddress: string | undefined;
  readonly externalAddress: string | undefined;
  readonly kafkaAddress: string | undefined;
  readonly advertisedKafka: string | undefined;
  readonly registryAddress: string | undefined;
  readonly consoleUrl: string | undefined;
}

interface ListenersOptions extends Required<
  Pick<HttpGatewayOptions, "readiness" | "metrics" | "status" | "work" | "registry">
> {
  readonly tails: Tails;
  readonly transactions: Transactions;
  /** The name of this server. */
  readonly name: string;
  readonly observer: Observer;
  /** Observes all calls, for metrics, traces and the access log. */
  readonly calls: CallObserver | undefined;
  /** Answers the commands of operators. */
  readonly control: ClusterControl;
  readonly backups?: BackupControl | undefined;
  readonly security: Security;
  /** Undefined: every client has all permissions. */
  readonly gate: Gate | undefined;
  /** The `host:port` of the named server for clients outside the network. */
  readonly externalOf: ExternalPort["addressOf"];
  /** The same for Kafka's clients; undefined if that server has no port for them. */
  readonly kafkaOf: (name: string) => string | undefined;
  /** Whether this server is connected to another one. */
  readonly reaches: (name: string) => boolean;
  readonly kafkaListener?: KafkaListener | undefined;
  readonly registryListener?: KafkaListener | undefined;
  /** Coordinates while there is a port for the members of consumer groups. */
  readonly groups: GroupService;
  /** The protocol between servers, on the same port as gRPC. */
  readonly peers: Protocol;
  readonly seam?: TestSeam | undefined;
}

/**
 * The ports for clients: one for gRPC and HTTP, and optional ones for HTTP alone, for clients outside the network, and
 * for Kafka's clients.
 */
export class Listeners {
  readonly #config: AgentConfig;
  readonly #observer: Observer;
  readonly #host: string;
  readonly #kafkaListener: KafkaListener | undefined;
  readonly #grpc: GrpcServer;
  readonly #gateway: HttpGateway;
  /** Undefined without the setting for its port. */
  readonly #kafka: KafkaServer | undefined;
  readonly #registry: (KafkaListener & { readonly gateway: HttpGateway }) | undefined;
  readonly #groups: GroupService;
  readonly #security: Security;
  readonly #gate: Gate | undefined;
  readonly #peers: Protocol;
  readonly #shares: ConnectionShares;
  readonly #seam: TestSeam | undefined;
  #draining: Promise<unknown> | undefined;
  #mux: Mux | undefined;
  #httpMux: Mux | undefined;
  #externalMux: Mux | undefined;
  #kafkaMux: Mux | undefined;
  #registryMux: Mux | undefined;
  /** Kept after the port is closed, because its last connections still need it. */
  #externalPort: number | undefined;
  #advertisedKafka: string | undefined;

  constructor(config: AgentConfig, options: ListenersOptions) {
    this.#config = config;
    this.#observer = options.observer;
    this.#host = parseAddress(config.bindAddr)?.host ?? "";
    this.#kafkaListener = options.kafkaListener;
    this.#security = options.security;
    this.#gate = options.gate;
    this.#peers = options.peers;
    this.#groups = options.groups;
    this.#seam = options.seam;
    const connectionsMax = Math.min(processSlots().max, baseLimits.connectionsMax);
    this.#shares = new ConnectionShares(connectionsMax, options.observer);
    const { tails, control, status, registry, work, gate, observer, calls } = options;
    const { name, backups, readiness, metrics, registryListener } = options;
    const ofAllPorts = { tails, control, status, registry, work, gate, observer, calls };
    const external: ExternalPort = {
      isAt: (port) => port !== undefined && port === this.#externalPort,
      addressOf: options.externalOf,
    };
    this.#gateway = new HttpGateway({
      ...ofAllPorts,
      readiness,
      metrics,
      external,
      allowedOrigins: config.httpAllowOrigin,
      allowedHosts: acceptedHosts(config),
      ownHosts: ownHosts(config),
      hasTls: config.serverTlsCertFile !== "",
      console: config.console,
      ...(options.seam && { clock: options.seam.clock }),
    });
    if (registryListener !== undefined) {
      const allowedHosts = registryHosts(registryListener.advertisedHost);
      const gateway = new HttpGateway({ ...ofAllPorts, allowedHosts, isRegistryOnly: true });
      this.#registry = { ...registryListener, gateway };
    }
    const http = this.#gateway.receiveStream;
    this.#grpc = new GrpcServer({ ...ofAllPorts, name, backups, external, http });
    this.#grpc.setServing(false);
    this.#kafka = config.kafkaPort === 0 ? undefined : this.#startKafka(options);
  }

  #startKafka(options: ListenersOptions): KafkaServer {
    const config = this.#config;
    const { tails, name, control, gate, observer, calls, kafkaOf } = options;
    return new KafkaServer({
      coordinator: options.groups.start(),
      topics: tails.topics,
      transactions: options.transactions,
      name,
      addressOf: (each) =>
        parseAddress((each === name ? this.#advertisedKafka : kafkaOf(each)) ?? ""),
      isDown: (each) => each !== name && !options.reaches(each),
      control,
      createsTopics: config.kafkaCreateTopics,
      newTopics: { partitions: config.kafkaTopicPartitions, settings: kafkaTopicSettings(config) },
      timeoutsMs: {
        sessionMin: config.kafkaSessionTimeoutMin,
        sessionMax: config.kafkaSessionTimeoutMax,
        transactionMax: config.kafkaTransactionTimeoutMax,
      },
      gate,
      authentication: options.security.kafkaLogin,
      accessLines: () => options.security.accessLines,
      observer,
      admit: (socket, subject) => this.#shares.admit(socket, subject),
      calls: calls ?? silentCallObserver,
    });
  }

  /** Open connections of the RPC port. */
  get connections(): number {
    return this.#mux?.connections ?? 0;
  }

  /** The address of the console for a browser on this machine; undefined if it is off. */
  get #consoleUrl(): string | undefined {
    const address = (this.#httpMux ?? this.#mux)?.address;
    if (!this.#config.console || address === undefined) return undefined;
    const scheme = this.#config.serverTlsCertFile === "" ? "http" : "https";
    const host = isEverywhere(this.#host) ? "localhost" : this.#host;
    return `${scheme}://${formatAddress(host, address.port)}${CONSOLE_PATH}/`;
  }

  /** The address by which Kafka's clients reach this server. */
  #advertisedKafkaFor(kafkaAddress: string | undefined): string | undefined {
    const { advertiseKafkaAddr, advertiseRpcAddr } = this.#config;
    const own = parseAddress(kafkaAddress ?? "");
    if (own === undefined || advertiseKafkaAddr !== "") return own && advertiseKafkaAddr;
    if (this.#kafkaListener !== undefined) return kafkaAddress;
    return formatAddress(parseAddress(advertiseRpcAddr)?.host ?? own.host, own.port);
  }

  /** Opens the ports. Rejects with `ADDRESS_IN_USE`, or `CONFIGURATION` if an address cannot be used. */
  async open(): Promise<ListenerAddresses> {
    const { rpcPort, httpPort, externalPort } = this.#config;
    const http = this.#shared(http1Protocol(this.#gateway.server));
    const grpc = this.#shared(
      http2Protocol(
        (socket) => this.#grpc.accept(socket),
        () => this.#grpc.closeUnused(),
      ),
    );
    this.#mux = await this.#listen("rpcPort", rpcPort, [this.#peers, grpc, http]);
    const rpcAddress = this.#addressOf(this.#mux.address);
    if (httpPort !== 0) {
      this.#httpMux = await this.#listen("httpPort", httpPort, [http]);
    }
    const httpAddress = this.#httpMux && this.#addressOf(this.#httpMux.address);
    if (externalPort !== 0) {
      this.#externalMux = await this.#listen("externalPort", externalPort, [grpc, http]);
      this.#externalPort = this.#externalMux.address.port;
    }
    const externalAddress = this.#externalMux && this.#addressOf(this.#externalMux.address);
    const kafkaAddress = await this.#openKafka();
    this.#advertisedKafka = this.#advertisedKafkaFor(kafkaAddress);
    const registryAddress = await this.#openRegistry();
    this.#security.onRenewal(() => this.#renew());
    return {
      rpcAddress,
      httpAddress,
      externalAddress,
      kafkaAddress,
      advertisedKafka: this.#advertisedKafka,
      registryAddress,
      consoleUrl: this.#consoleUrl,
    };
  }

  /** The protocol, for connections within the share of their subject. */
  #shared(protocol: Protocol): Protocol {
    const gate = this.#gate;
    const { logins } = this.#security;
    if (gate === undefined) return protocol;
    const accept: Protocol["accept"] = (socket) => {
      const { subject } = gate.callerOf(socket);
      const needsLogin = logins?.accept(socket, (user) => this.#shares.admit(socket, user));
      const isAdmitted =
        needsLogin === true
          ? this.#shares.admitUntilLogin(socket, subject)
          : this.#shares.admit(socket, subject);
      if (isAdmitted) protocol.accept(socket);
      else socket.destroy();
    };
    return { ...protocol, accept };
  }

  async #openRegistry(): Promise<string | undefined> {
    if (this.#registry === undefined) return undefined;
    const { gateway, host, advertisedHost } = this.#registry;
    const protocols = [this.#shared(http1Protocol(gateway.server))];
    const { tls } = this.#security;
    this.#registryMux = await Mux.listen({
      host,
      port: 0,
      protocols,
      observer: this.#observer,
      tls,
      opener: this.#seam?.portOpener("registry"),
    });
    return this.#addressOf(this.#registryMux.address, advertisedHost);
  }

  async #openKafka(): Promise<string | undefined> {
    const { kafkaPort } = this.#config;
    const kafka = this.#kafka;
    if (kafka === undefined) return undefined;
    const accept: Protocol["accept"] = (socket) => kafka.accept(socket);
    const protocols = [{ name: "kafka", sniff: sniffKafka, accept }];
    const isOptional = kafkaPort === "if-free";
    try {
      this.#kafkaMux = await this.#listen(
        "kafkaPort",
        isOptional ? KAFKA_PORT : kafkaPort,
        protocols,
      );
    } catch (error) {
      if (!isOptional || ProglogError.from(error).code !== "ADDRESS_IN_USE") throw error;
      const reason = `another program uses port ${KAFKA_PORT}, so this server has no port for Kafka clients: choose another with --kafka-port`;
      this.#observer.log("warn", "kafka.port-taken", { reason });
      return undefined;
    }
    return this.#addressOf(this.#kafkaMux.address, this.#kafkaListener?.advertisedHost);
  }

  /** Sets the answer to gRPC health checks. */
  setServing(isServing: boolean): void {
    this.#grpc.setServing(isServing);
  }

  /** Rejects new calls and completes running ones. Connections of other servers stay open. */
  async drain(): Promise<void> {
    for (const port of this.#ports) port.stop();
    this.#draining ??= Promise.all([
      this.#gateway.close(),
      this.#registry?.gateway.close(),
      this.#grpc.drain(),
      this.#drainKafka(),
    ]);
    await this.#draining;
  }

  async #drainKafka(): Promise<void> {
    this.#groups.close();
    await this.#kafka?.drain();
  }

  /** Drains, then closes all remaining connections. */
  async close(): Promise<void> {
    await this.drain();
    await Promise.all(this.#ports.map((port) => port.close()));
  }

  get #ports(): readonly Mux[] {
    const all = [this.#mux, this.#httpMux, this.#externalMux, this.#kafkaMux, this.#registryMux];
    return all.filter((port) => port !== undefined);
  }

  #listen(
    setting: SettingName,
    given: number | "auto",
    protocols: readonly Protocol[],
  ): Promise<Mux> {
    const tls = setting === "kafkaPort" ? this.#security.kafkaTls : this.#security.tls;
    const own = setting === "kafkaPort" ? this.#kafkaListener : undefined;
    const at = { host: own?.host ?? this.#host, port: given === "auto" ? 0 : given };
    const opener = this.#seam?.portOpener(setting);
    return explainTakenAddress(
      setting,
      Mux.listen({ ...at, protocols, observer: this.#observer, tls, opener }),
    );
  }

  #renew(): void {
    const { context } = this.#security;
    if (context === undefined) return;
    for (const port of this.#ports) port.renew(context);
  }

  #addressOf({ port }: AddressInfo, host = this.#host): string {
    return formatAddress(isEverywhere(host) ? hostname() : host, port);
  }
}

function isEverywhere(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}

function kafkaTopicSettings(config: AgentConfig): TopicSettings {
  const { kafkaTopicRetentionMs: ms, kafkaTopicRetentionBytes: bytes } = config;
  const settings: Record<string, string> = {};
  if (ms > 0) settings["retention.ms"] = String(ms);
  if (bytes > 0) settings["retention.bytes"] = String(bytes);
  return settings;
}
