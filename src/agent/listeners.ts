import type { Socket } from "node:net";
import { hostname } from "node:os";
import { errorText, formatAddress, ProglogError, silentCallObserver } from "#base";
import type { CallObserver, Observer, TopicSettings } from "#base";
import type { GroupService } from "#groups/kafka/driver";
import { memoryPlan } from "#memory";
import { GrpcServer, refuseHttp2 } from "#protocols/grpc";
import { CONSOLE_PATH, HttpGateway } from "#protocols/http";
import type { HttpGatewayOptions } from "#protocols/http";
import { KafkaServer, sniffKafka } from "#protocols/kafka";
import type { Availability, ReadReplicas } from "#protocols/kafka";
import type {
  BackupControl,
  ClientTable,
  ClusterControl,
  ExternalPort,
  Gate,
  Tails,
  Transactions,
} from "#server/service";
import { http1Protocol, http2Protocol, Mux, processSlots } from "#cluster/transport";
import type { Protocol } from "#cluster/transport";
import { acceptedHosts, ownHosts, registryHosts } from "./accepted-hosts.ts";
import type { ClientAddress, ClientAddresses } from "./cluster/gossip-tags.ts";
import { explainTakenAddress, KAFKA_PORT } from "./config/settings.ts";
import type { AgentConfig } from "./config/settings.ts";
import { parseAddress } from "./config/values.ts";
import { ConnectionShares } from "./connection-shares.ts";
import type { Security } from "./security.ts";
import type { TestSeam } from "./test-seam.ts";

/** The bind address and advertised host of a listener. */
export interface KafkaListener {
  /** The address to listen on. */
  readonly host: string;
  /** The name or address that clients connect to. */
  readonly advertisedHost: string;
}

/**
 * The listeners' addresses, as `host:port`. A wildcard host (`0.0.0.0` or `::`) is replaced by this machine's host
 * name. `Agent` documents each field.
 */
export interface ListenerAddresses {
  readonly rpcAddress: string;
  readonly httpAddress: string | undefined;
  readonly externalAddress: string | undefined;
  readonly kafkaAddress: string | undefined;
  readonly advertisedKafka: string | undefined;
  readonly kafkaExternalAddress: string | undefined;
  readonly registryAddress: string | undefined;
  readonly consoleUrl: string | undefined;
}

interface ListenersOptions extends Required<
  Pick<HttpGatewayOptions, "readiness" | "metrics" | "status" | "work" | "registry">
> {
  readonly tails: Tails;
  readonly clients?: ClientTable | undefined;
  readonly transactions: Transactions;
  /** The name of this server. */
  readonly name: string;
  readonly observer: Observer;
  /** Observes all calls, for metrics, traces and the access log. */
  readonly calls: CallObserver | undefined;
  /** Handles operators' commands. */
  readonly control: ClusterControl;
  readonly backups?: BackupControl | undefined;
  readonly security: Security;
  /** If undefined, every client has all permissions. */
  readonly gate: Gate | undefined;
  /** Looks up the `host:port` that the named server has announced for its clients. */
  readonly clientAddressOf: (name: string, kind: ClientAddress) => string | undefined;
  readonly rackOf: (name: string) => string | undefined;
  readonly availability: Availability;
  readonly readReplicas: ReadReplicas;
  readonly kafkaListener?: KafkaListener | undefined;
  readonly registryListener?: KafkaListener | undefined;
  /** The coordinator of Kafka consumer groups. It runs only while the server has a Kafka port. */
  readonly groups: GroupService;
  /** The protocol between servers, on the same port as gRPC. */
  readonly peers: Protocol;
  readonly seam?: TestSeam | undefined;
}

type PortSetting = "rpcPort" | "httpPort" | "externalPort" | "kafkaPort" | "kafkaExternalPort";

/**
 * The ports for clients: one for gRPC and HTTP, and optional ones for HTTP alone and for Kafka's clients. An external
 * port uses the same protocol servers as its internal counterpart, and differs only in the addresses that it advertises
 * to clients.
 */
export class Listeners {
  readonly #config: AgentConfig;
  readonly #observer: Observer;
  readonly #host: string;
  readonly #kafkaListener: KafkaListener | undefined;
  readonly #grpc: GrpcServer;
  readonly #gateway: HttpGateway;
  /** Undefined if no Kafka port is configured. */
  readonly #kafka: KafkaServer | undefined;
  readonly #registry: (KafkaListener & { readonly gateway: HttpGateway }) | undefined;
  readonly #groups: GroupService;
  readonly #security: Security;
  readonly #gate: Gate | undefined;
  readonly #peers: Protocol;
  readonly #shares: ConnectionShares;
  readonly #seam: TestSeam | undefined;
  #leaveSlots: (() => void) | undefined;
  #draining: Promise<unknown> | undefined;
  /**
   * The ports that were opened. Each number is stored separately from its `Mux`, because connections that are still
   * open need the number after the port has stopped listening.
   */
  readonly #ports = new Map<PortSetting | "registry", { mux: Mux; port: number }>();
  #advertisedKafka: string | undefined;
  #hasLoggedTakenPort = false;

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
    processSlots().limitByMemory(memoryPlan().connections);
    this.#shares = new ConnectionShares(processSlots(), options.observer);
    const { tails, control, status, registry, work, gate, observer, calls } = options;
    const { name, backups, readiness, metrics, registryListener, clients } = options;
    const services = { tails, control, status, registry, work, clients };
    const sharedOptions = { ...services, gate, observer, calls, connectionLimit: this.#shares };
    const external = this.#external("externalPort", this.#addresses("externalAddress", options));
    this.#gateway = new HttpGateway({
      ...sharedOptions,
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
      const gateway = new HttpGateway({ ...sharedOptions, allowedHosts, isRegistryOnly: true });
      this.#registry = { ...registryListener, gateway };
    }
    const http = this.#gateway.receiveStream;
    const { isConnected } = options.availability;
    this.#grpc = new GrpcServer({ ...sharedOptions, name, backups, external, http, isConnected });
    this.#grpc.setServing(false);
    this.#kafka = config.kafkaPort === 0 ? undefined : this.#startKafka(options);
  }

  #external<Address>(
    setting: PortSetting,
    addressOf: ExternalPort<Address>["addressOf"],
  ): ExternalPort<Address> {
    const isAt = (port?: number): boolean =>
      port !== undefined && port === this.#ports.get(setting)?.port;
    return { isAt, addressOf };
  }

  /**
   * Returns a function that maps a server's name to its client address of the given `kind`. This server's own address
   * is read locally, so it is available even before gossip starts.
   */
  #addresses(kind: ClientAddress, options: ListenersOptions): ExternalPort["addressOf"] {
    const { name: own, clientAddressOf } = options;
    return (name) =>
      name === own ? this.announced[kind] || undefined : clientAddressOf(name, kind);
  }

  /** The addresses of this server for clients. Complete after `open`. */
  get announced(): ClientAddresses {
    return {
      externalAddress: this.#config.advertiseExternalAddr,
      kafkaAddress: this.#advertisedKafka ?? "",
      kafkaExternalAddress: this.#config.advertiseKafkaExternalAddr,
    };
  }

  #startKafka(options: ListenersOptions): KafkaServer {
    const config = this.#config;
    const { tails, name, control, gate, observer, calls } = options;
    const brokers = (kind: ClientAddress) => {
      const addressOf = this.#addresses(kind, options);
      return (each: string) => parseAddress(addressOf(each) ?? "");
    };
    return new KafkaServer({
      coordinator: options.groups.start(),
      intercept: options.seam?.interceptKafka,
      topics: tails.topics,
      clients: options.clients,
      transactions: options.transactions,
      name,
      addressOf: brokers("kafkaAddress"),
      external: this.#external("kafkaExternalPort", brokers("kafkaExternalAddress")),
      rackOf: options.rackOf,
      availability: options.availability,
      readReplicas: options.readReplicas,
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
      connectionLimit: this.#shares,
      calls: calls ?? silentCallObserver,
    });
  }

  /** Open connections of the RPC port. */
  get connections(): number {
    return this.#ports.get("rpcPort")?.mux.connections ?? 0;
  }

  /** The address of the console for a browser on this machine; undefined if it is off. */
  get #consoleUrl(): string | undefined {
    const port = (this.#ports.get("httpPort") ?? this.#ports.get("rpcPort"))?.port;
    if (!this.#config.console || port === undefined) return undefined;
    const scheme = this.#config.serverTlsCertFile === "" ? "http" : "https";
    const host = isEverywhere(this.#host) ? "localhost" : this.#host;
    return `${scheme}://${formatAddress(host, port)}${CONSOLE_PATH}/`;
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
    const http = this.#shared(http1Protocol(this.#gateway.server));
    const grpc = this.#shared(http2Protocol((socket) => this.#grpc.accept(socket)));
    this.#leaveSlots = processSlots().onFull((count) => this.#shares.evictOfLargest(count));
    const { rpcPort } = this.#config;
    const rpcAddress = await this.#listen("rpcPort", rpcPort, [this.#peers, grpc, http]);
    const httpAddress = await this.#listenIfSet("httpPort", [http]);
    const externalAddress = await this.#listenIfSet("externalPort", [grpc, http]);
    const kafka = this.#kafka && this.#kafkaProtocol(this.#kafka);
    const kafkaAddress = kafka && (await this.#openKafka(kafka));
    this.#advertisedKafka = this.#advertisedKafkaFor(kafkaAddress);
    const kafkaExternalAddress = kafka && (await this.#listenIfSet("kafkaExternalPort", [kafka]));
    const registryAddress = await this.#openRegistry();
    this.#security.onRenewal(() => this.#renew());
    return {
      rpcAddress,
      httpAddress,
      externalAddress,
      kafkaAddress,
      advertisedKafka: this.#advertisedKafka,
      kafkaExternalAddress,
      registryAddress,
      consoleUrl: this.#consoleUrl,
    };
  }

  /** Wraps HTTP/1.1 or HTTP/2, so that a new connection is closed if its client has exhausted its share. */
  #shared(protocol: Protocol): Protocol {
    const { logins } = this.#security;
    const accept: Protocol["accept"] = (socket, reset) => {
      const needsLogin = logins?.accept(socket, (user) => this.#shares.admit(socket, user));
      const subject = needsLogin === true ? undefined : this.#subjectOf(socket);
      if (this.#shares.open(socket, subject)) protocol.accept(socket, reset);
      else if (protocol.name === "h2") refuseHttp2(socket);
      else socket.destroy();
    };
    return { ...protocol, accept };
  }

  #kafkaProtocol(kafka: KafkaServer): Protocol {
    const { kafkaLogin } = this.#security;
    const accept: Protocol["accept"] = (socket, reset) => {
      const subject = kafkaLogin ? kafkaLogin.certified(socket)?.subject : this.#subjectOf(socket);
      if (this.#shares.open(socket, subject, reset)) kafka.accept(socket, reset);
      else reset();
    };
    return { name: "kafka", sniff: sniffKafka, rejectsWithReset: true, accept };
  }

  #subjectOf(socket: Socket): string {
    return this.#gate?.callerOf(socket).subject ?? "";
  }

  async #openRegistry(): Promise<string | undefined> {
    if (this.#registry === undefined) return undefined;
    const { gateway, host, advertisedHost } = this.#registry;
    const protocols = [this.#shared(http1Protocol(gateway.server))];
    const { tls } = this.#security;
    const mux = await Mux.listen({
      host,
      port: 0,
      protocols,
      observer: this.#observer,
      tls,
      opener: this.#seam?.portOpener("registry"),
    });
    return this.#opened("registry", mux, advertisedHost);
  }

  async #openKafka(kafka: Protocol): Promise<string | undefined> {
    const { kafkaPort, kafkaExternalPort } = this.#config;
    const isOptional = kafkaPort === "if-free" && kafkaExternalPort === 0;
    try {
      return await this.#listen("kafkaPort", kafkaPort === "if-free" ? KAFKA_PORT : kafkaPort, [
        kafka,
      ]);
    } catch (error) {
      if (!isOptional || ProglogError.from(error).code !== "ADDRESS_IN_USE") throw error;
      const reason = `another program is using port ${KAFKA_PORT}, so this server is not accepting Kafka clients: choose another port with --kafka-port`;
      this.#observer.log("warn", "kafka.port-taken", { reason });
      return undefined;
    }
  }

  /** Sets the status that gRPC health checks report. */
  setServing(isServing: boolean): void {
    this.#grpc.setServing(isServing);
  }

  /**
   * Closes the Kafka ports while this server is out of service, and reopens them afterwards. If reopening a port fails,
   * the next call to this method tries again.
   *
   * Resetting each connection would not be enough: kafkajs keeps reconnecting to the same bootstrap server for as long
   * as that server accepts TCP connections.
   */
  setOutage(isOutage: boolean): void {
    // A test server manages its ports itself, so they are not closed here.
    if (this.#seam !== undefined) return;
    if (isOutage) this.#hasLoggedTakenPort = false;
    for (const setting of ["kafkaPort", "kafkaExternalPort"] as const) {
      const mux = this.#ports.get(setting)?.mux;
      if (isOutage) mux?.pause();
      else mux?.resume().catch((error: unknown) => this.#logTakenPort(error));
    }
  }

  #logTakenPort(error: unknown): void {
    if (this.#hasLoggedTakenPort) return;
    this.#hasLoggedTakenPort = true;
    const reason = `the port for Kafka clients cannot be reopened (${errorText(error)}); the server will keep trying`;
    this.#observer.log("warn", "kafka.port-taken", { reason });
  }

  /** Rejects new calls and completes running ones. Connections of other servers stay open. */
  async drain(): Promise<void> {
    this.#leaveSlots?.();
    for (const mux of this.#muxes) mux.stop();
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
    await Promise.all(this.#muxes.map((mux) => mux.close()));
  }

  get #muxes(): readonly Mux[] {
    return Array.from(this.#ports.values(), ({ mux }) => mux);
  }

  async #listenIfSet(
    setting: Exclude<PortSetting, "rpcPort" | "kafkaPort">,
    protocols: readonly Protocol[],
  ): Promise<string | undefined> {
    const given = this.#config[setting];
    return given === 0 ? undefined : await this.#listen(setting, given, protocols);
  }

  /** Resolves with the address of the open port. */
  async #listen(
    setting: PortSetting,
    given: number | "auto",
    protocols: readonly Protocol[],
  ): Promise<string> {
    const isKafka = setting === "kafkaPort" || setting === "kafkaExternalPort";
    const tls = isKafka ? this.#security.kafkaTls : this.#security.tls;
    const own = setting === "kafkaPort" ? this.#kafkaListener : undefined;
    const at = { host: own?.host ?? this.#host, port: given === "auto" ? 0 : given };
    const opener = this.#seam?.portOpener(setting);
    const mux = await explainTakenAddress(
      setting,
      Mux.listen({ ...at, protocols, observer: this.#observer, tls, opener }),
    );
    return this.#opened(setting, mux, own?.advertisedHost);
  }

  /** Registers the port for draining, closing and certificate renewal. Returns its address. */
  #opened(name: PortSetting | "registry", mux: Mux, host = this.#host): string {
    const { port } = mux.address;
    this.#ports.set(name, { mux, port });
    return formatAddress(isEverywhere(host) ? hostname() : host, port);
  }

  #renew(): void {
    const { context } = this.#security;
    if (context === undefined) return;
    for (const mux of this.#muxes) mux.renew(context);
  }
}

function isEverywhere(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}

function kafkaTopicSettings(config: AgentConfig): TopicSettings {
  const { kafkaTopicRetentionMs: ms, kafkaTopicRetentionBytes: bytes } = config;
  const settings: Record<string, string> = {};
  // A limit of 0 means unlimited. If the server also has a default limit for all new topics, store "unlimited"
  // explicitly as -1. If the setting were omitted, the topic would get that default instead.
  if (ms + config.topicRetentionMs > 0) settings["retention.ms"] = String(ms || -1);
  if (bytes + config.topicRetentionBytes > 0) settings["retention.bytes"] = String(bytes || -1);
  if (config.topicKeepUnfinished) settings["retention.unfinished"] = "keep";
  return settings;
}
