import { isIP } from "node:net";
import type { AddressInfo } from "node:net";
import { hostname } from "node:os";
import { formatAddress, ProglogError, silentCallObserver } from "#base";
import type { CallObserver, Observer, TopicSettings } from "#base";
import type { GroupService } from "#groups/kafka/driver";
import { GrpcServer, HealthServer } from "#protocols/grpc";
import type { HealthServerOptions } from "#protocols/grpc";
import { CONSOLE_PATH, HttpGateway } from "#protocols/http";
import type { HttpGatewayOptions } from "#protocols/http";
import { KafkaServer, sniffKafka } from "#protocols/kafka";
import type {
  BackupControl,
  ClusterControl,
  ExternalPort,
  Tails,
  Transactions,
} from "#server/service";
import { http1Protocol, http2Protocol, Mux, processSlots } from "#cluster/transport";
import type { Protocol } from "#cluster/transport";
import { explainTakenAddress, KAFKA_PORT } from "./config/settings.ts";
import type { AgentConfig, SettingName } from "./config/settings.ts";
import { isLoopback, parseAddress } from "./config/values.ts";
import { ConnectionShares } from "./connection-shares.ts";
import * as baseLimits from "../base/limits.ts";
import * as limits from "./limits.ts";
import type { Security } from "./security.ts";

/** The hosts of the port for Kafka's clients. */
export interface KafkaListener {
  /** The address to listen on. */
  readonly host: string;
  /** The name or address that clients connect to. */
  readonly advertisedHost: string;
}

interface ListenersOptions extends Pick<
  HttpGatewayOptions,
  "readiness" | "metrics" | "status" | "work" | "registry"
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
}

/**
 * The ports for clients: one for gRPC and HTTP, and optional ones for HTTP alone, for clients outside the network, and
 * for Kafka's clients.
 */
export class Listeners {
  /** `open` sets these to `host:port`, with the host name of this machine in place of 0.0.0.0 or ::. */
  rpcAddress = "";
  httpAddress: string | undefined;
  externalAddress: string | undefined;
  kafkaAddress: string | undefined;
  registryAddress: string | undefined;
  readonly #config: AgentConfig;
  readonly #observer: Observer;
  readonly #host: string;
  readonly #kafkaListener: KafkaListener | undefined;
  readonly #grpc: GrpcServer;
  readonly #gateway: HttpGateway;
  readonly #kafka: KafkaServer;
  readonly #registry: (KafkaListener & { readonly gateway: HttpGateway }) | undefined;
  readonly #groups: GroupService;
  readonly #security: Security;
  readonly #peers: Protocol;
  readonly #shares: ConnectionShares;
  #draining: Promise<unknown> | undefined;
  #mux: Mux | undefined;
  #httpMux: Mux | undefined;
  #externalMux: Mux | undefined;
  #kafkaMux: Mux | undefined;
  #registryMux: Mux | undefined;
  /** Kept after the port is closed, because its last connections still need it. */
  #externalPort: number | undefined;

  constructor(config: AgentConfig, options: ListenersOptions) {
    this.#config = config;
    this.#observer = options.observer;
    this.#host = parseAddress(config.bindAddr)?.host ?? "";
    this.#kafkaListener = options.kafkaListener;
    this.#security = options.security;
    this.#peers = options.peers;
    this.#groups = options.groups;
    const connectionsMax = Math.min(processSlots().max, baseLimits.connectionsMax);
    this.#shares = new ConnectionShares(connectionsMax, options.observer);
    const { tails, name, observer, calls, control, kafkaOf } = options;
    const { gate } = options.security;
    const external: ExternalPort = {
      isAt: (port) => port !== undefined && port === this.#externalPort,
      addressOf: options.externalOf,
    };
    this.#gateway = new HttpGateway({
      ...options,
      gate,
      external,
      allowedOrigins: config.httpAllowOrigin,
      allowedHosts: acceptedHosts(config),
      ownHosts: ownHosts(config),
      hasTls: config.serverTlsCertFile !== "",
      console: config.console,
    });
    const { registryListener } = options;
    if (registryListener !== undefined) {
      const own = registryListener.advertisedHost.toLowerCase();
      const allowedHosts: HostCheck = (host) => host === own || isAddress(host) || isPrivate(host);
      const gateway = new HttpGateway({ ...options, gate, allowedHosts, isRegistryOnly: true });
      this.#registry = { ...registryListener, gateway };
    }
    const http = this.#gateway.receiveStream;
    this.#grpc = new GrpcServer({ ...options, gate, external, http });
    this.#grpc.setServing(false);
    this.#kafka = new KafkaServer({
      topics: tails.topics,
      transactions: options.transactions,
      name,
      addressOf: (each) =>
        parseAddress((each === name ? this.advertisedKafka : kafkaOf(each)) ?? ""),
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
  get consoleUrl(): string | undefined {
    const address = (this.#httpMux ?? this.#mux)?.address;
    if (!this.#config.console || address === undefined) return undefined;
    const scheme = this.#config.serverTlsCertFile === "" ? "http" : "https";
    const host = isEverywhere(this.#host) ? "localhost" : this.#host;
    return `${scheme}://${formatAddress(host, address.port)}${CONSOLE_PATH}/`;
  }

  /** The address by which Kafka's clients reach this server. */
  get advertisedKafka(): string | undefined {
    const { advertiseKafkaAddr, advertiseRpcAddr } = this.#config;
    const own = parseAddress(this.kafkaAddress ?? "");
    if (own === undefined || advertiseKafkaAddr !== "") return own && advertiseKafkaAddr;
    if (this.#kafkaListener !== undefined) return this.kafkaAddress;
    return formatAddress(parseAddress(advertiseRpcAddr)?.host ?? own.host, own.port);
  }

  /** Opens the ports. Rejects with `ADDRESS_IN_USE`, or `CONFIGURATION` if an address cannot be used. */
  async open(): Promise<void> {
    const { rpcPort, httpPort, externalPort } = this.#config;
    const http = this.#shared(http1Protocol(this.#gateway.server));
    const grpc = this.#shared(
      http2Protocol(
        (socket) => this.#grpc.accept(socket),
        () => this.#grpc.closeUnused(),
      ),
    );
    this.#mux = await this.#listen("rpcPort", rpcPort, [this.#peers, grpc, http]);
    this.rpcAddress = this.#addressOf(this.#mux.address);
    if (httpPort !== 0) {
      this.#httpMux = await this.#listen("httpPort", httpPort, [http]);
      this.httpAddress = this.#addressOf(this.#httpMux.address);
    }
    if (externalPort !== 0) {
      this.#externalMux = await this.#listen("externalPort", externalPort, [grpc, http]);
      this.#externalPort = this.#externalMux.address.port;
      this.externalAddress = this.#addressOf(this.#externalMux.address);
    }
    await this.#openKafka();
    await this.#openRegistry();
    this.#security.onRenewal(() => this.#renew());
  }

  /** The protocol, for connections within the share of their subject. */
  #shared(protocol: Protocol): Protocol {
    const { gate, logins } = this.#security;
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

  async #openRegistry(): Promise<void> {
    if (this.#registry === undefined) return;
    const { gateway, host, advertisedHost } = this.#registry;
    const protocols = [this.#shared(http1Protocol(gateway.server))];
    const { tls } = this.#security;
    this.#registryMux = await Mux.listen({
      host,
      port: 0,
      protocols,
      observer: this.#observer,
      tls,
    });
    this.registryAddress = this.#addressOf(this.#registryMux.address, advertisedHost);
  }

  async #openKafka(): Promise<void> {
    const { kafkaPort } = this.#config;
    if (kafkaPort === 0) return;
    this.#kafka.start(this.#groups.start());
    const accept: Protocol["accept"] = (socket) => this.#kafka.accept(socket);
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
      return;
    }
    this.kafkaAddress = this.#addressOf(
      this.#kafkaMux.address,
      this.#kafkaListener?.advertisedHost,
    );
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

  #drainKafka(): Promise<void> {
    this.#groups.close();
    return this.#kafka.drain();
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
    return explainTakenAddress(
      setting,
      Mux.listen({ ...at, protocols, observer: this.#observer, tls }),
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

type HostCheck = (host: string) => boolean;

/**
 * The port for health checks and metrics, without TLS. It opens before the log, whose recovery can take minutes, and
 * closes last, because a server that does not answer health checks could be restarted meanwhile.
 */
export class HealthListener {
  readonly #server: HealthServer;
  readonly #mux: Mux;
  readonly address: string;
  /** A request is answered if one of these accepts its host. */
  readonly #hostChecks: HostCheck[];

  private constructor(server: HealthServer, mux: Mux, host: string, hostChecks: HostCheck[]) {
    this.#hostChecks = hostChecks;
    this.#server = server;
    this.#mux = mux;
    this.address = formatAddress(host, mux.address.port);
  }

  /** Undefined if no health port is configured. Rejects like `Mux.listen`. */
  static async open(
    config: AgentConfig,
    options: HealthServerOptions & { readonly observer: Observer },
  ): Promise<HealthListener | undefined> {
    const { healthPort, bindAddr } = config;
    if (healthPort === 0) return undefined;
    const host = parseAddress(bindAddr)?.host ?? "";
    // No certificate protects this port against DNS rebinding, also if the others have one.
    const hostChecks = [acceptedHosts({ ...config, serverTlsCertFile: "" })];
    const allowedHosts = (name: string): boolean => hostChecks.some((accepts) => accepts(name));
    const origins = { allowedOrigins: config.httpAllowOrigin, allowedHosts };
    const server = new HealthServer({ ...options, origins });
    // Health checks are never refused for lack of resources: a healthy server would be restarted.
    const protocols = [
      http2Protocol((socket) => server.accept(socket)),
      http1Protocol(server.http),
    ].map((protocol) => ({ ...protocol, isEssential: true }));
    const listening = Mux.listen({
      host,
      port: healthPort === "auto" ? 0 : healthPort,
      protocols,
      connectionsMax: limits.healthConnectionsMax,
      observer: options.observer,
    });
    const mux = await explainTakenAddress("healthPort", listening);
    return new HealthListener(server, mux, host, hostChecks);
  }

  /** From now on, requests may also have a name of the server's certificate as their host. */
  acceptNamesOf(certificate: Pick<Security, "certifies">): void {
    this.#hostChecks.push((name) => certificate.certifies(name));
  }

  setStarted(): void {
    this.#server.setStarted();
  }

  setReady(isReady: boolean): void {
    this.#server.setReady(isReady);
  }

  async close(): Promise<void> {
    this.#mux.stop();
    this.#server.close();
    await this.#mux.close();
  }
}

/**
 * Domains that do not exist in the public DNS: reserved ones (RFC 6761, RFC 6762, RFC 8375, ICANN's `internal`), and
 * others that are common in private networks and not delegated. `svc` belongs to Kubernetes Services.
 */
const PRIVATE_DOMAINS: readonly string[] = [
  "localhost",
  "local",
  "home.arpa",
  "internal",
  "svc",
  "lan",
  "home",
  "corp",
];

type HostSettings = Pick<
  AgentConfig,
  | "bindAddr"
  | "serverTlsCertFile"
  | "advertiseRpcAddr"
  | "advertiseHttpAddr"
  | "advertiseExternalAddr"
  | "httpAllowHost"
  | "httpAllowOrigin"
>;

/**
 * Returns a function that says whether the HTTP API accepts a value of `Host`, besides those of loopback. It takes a host
 * without port, in lower case, with an IPv6 address in brackets.
 *
 * This protects against DNS rebinding: if the domain of a web page resolves to the address of this server, the page can
 * read from the server as from its own site. Its GET requests have no `Origin`, so only `Host` shows the domain.
 *
 * - With TLS, all hosts are accepted, because the browser rejects the certificate.
 * - Beyond loopback, hosts are accepted that the domain of an attacker cannot be: addresses, and names that do not exist
 *   in the public DNS.
 * - On loopback, only configured names are accepted, because a name of the local network (mDNS) could resolve there too.
 */
export function acceptedHosts(config: HostSettings): HostCheck {
  if (config.httpAllowHost.includes("*") || config.httpAllowOrigin.includes("*")) return () => true;
  const isOwn = ownHosts(config);
  return isOnLoopback(config) ? isOwn : (host) => isOwn(host) || isPrivate(host);
}

/**
 * Those of them that certainly mean this server, so that a page with such a host in its origin may change data. A
 * wildcard, or a private name that any machine of the network can claim, is not enough for that.
 */
export function ownHosts(config: HostSettings): HostCheck {
  if (config.serverTlsCertFile !== "") return () => true;
  const { bindAddr, advertiseRpcAddr, advertiseHttpAddr, advertiseExternalAddr } = config;
  const addresses = [bindAddr, advertiseRpcAddr, advertiseHttpAddr, advertiseExternalAddr];
  const known = new Set([
    ...addresses.flatMap((address) => parseAddress(address)?.host.toLowerCase() ?? []),
    ...config.httpAllowHost,
    ...config.httpAllowOrigin.flatMap((origin) => (origin === "*" ? [] : new URL(origin).hostname)),
  ]);
  known.delete("*");
  if (isOnLoopback(config)) return (host) => known.has(host);
  known.add(hostname().toLowerCase());
  return (host) => known.has(host) || isAddress(host);
}

function isOnLoopback({ bindAddr }: HostSettings): boolean {
  return isLoopback(parseAddress(bindAddr)?.host ?? "");
}

function isAddress(host: string): boolean {
  return isIP(host.replace(/^\[(.*)\]$/, "$1")) !== 0;
}

/** Names without a dot are private too: those of containers, machines and Services. */
function isPrivate(host: string): boolean {
  return !host.includes(".") || PRIVATE_DOMAINS.some((domain) => host.endsWith(`.${domain}`));
}
