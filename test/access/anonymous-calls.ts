/** Sends every request in the product's own tables, without credentials. Each function reports the outcomes by name. */
import { once } from "node:events";
import { request as requestPlain } from "node:http";
import type { IncomingMessage } from "node:http";
import { request as requestSecure } from "node:https";
import { connect } from "node:net";
import { connect as connectTls } from "node:tls";
import type { SecureContext } from "node:tls";
import { Client, credentials, status } from "@grpc/grpc-js";
import { parseAddress } from "../../src/agent/index.ts";
import { encodeHello, PEER_PROTOCOL, RAFT_ALPN } from "../../src/cluster/transport/peers/hello.ts";
import { GrpcServer } from "../../src/protocols/grpc/index.ts";
import type { GrpcServerOptions } from "../../src/protocols/grpc/server.ts";
import { CONSOLE_PATH } from "../../src/protocols/http/index.ts";
import { ROUTES } from "../../src/protocols/http/routes.ts";
import type { Field, Fields } from "../../src/protocols/kafka/fields.ts";
import { HANDLERS } from "../../src/protocols/kafka/requests/index.ts";
import { ROUTES as REGISTRY_ROUTES } from "../../src/schemas/registry/routes.ts";
import { Tails } from "../../src/server/service/index.ts";
import { CLUSTER, TLS_CHANNEL_OPTIONS } from "../support/credentials.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { ServedLog } from "../support/served-log.ts";

/** `absent`: the port does not have this method or route. `closed`: the server closed the connection. */
export type Outcome = "responds" | "unauthenticated" | "absent" | "closed";
export type Outcomes = Map<string, Outcome>;

export interface Port {
  readonly address: string;
  /** Trusts the server, and has no client certificate. Undefined without TLS. */
  readonly tls: SecureContext | undefined;
}

/** The paths that a server with all of its services registers. No handler runs, so the services can be empty. */
async function grpcMethods(): Promise<readonly string[]> {
  const services = { control: {}, backups: {} } as Pick<GrpcServerOptions, "control" | "backups">;
  await using server = new GrpcServer({ tails: new Tails(await ServedLog.start()), ...services });
  return server.methods;
}

export const GRPC_METHODS: readonly string[] = await grpcMethods();

export const HTTP_ROUTES: readonly string[] = [
  ...ROUTES,
  ...Object.entries(REGISTRY_ROUTES),
  [`${CONSOLE_PATH}/`, { GET: undefined }] as const,
].flatMap(([path, route]) =>
  [...Object.keys(route), ...("GET" in route ? ["HEAD"] : [])].map(
    (method) => `${method} ${path.replaceAll("*", "1")}`,
  ),
);

async function inTurn(
  names: Iterable<string>,
  send: (name: string) => Promise<Outcome>,
): Promise<Outcomes> {
  const outcomes: Outcomes = new Map();
  for (const name of names) outcomes.set(name, await send(name));
  return outcomes;
}

const GRPC_OUTCOMES: ReadonlyMap<status, Outcome> = new Map([
  [status.UNAUTHENTICATED, "unauthenticated"],
  [status.UNIMPLEMENTED, "absent"],
  [status.UNAVAILABLE, "closed"],
]);

export async function callMethods({ address, tls }: Port): Promise<Outcomes> {
  const security = tls ? credentials.createFromSecureContext(tls) : credentials.createInsecure();
  const client = new Client(address, security, TLS_CHANNEL_OPTIONS);
  const asItIs = (bytes: Buffer): Buffer => bytes;
  const call = (path: string): Promise<Outcome> =>
    new Promise((resolve) => {
      // On the wire, every kind of call is a stream.
      const stream = client.makeBidiStreamRequest(path, asItIs, asItIs);
      stream.on("data", () => {
        resolve("responds");
        stream.cancel();
      });
      stream.on("status", ({ code }) => resolve(GRPC_OUTCOMES.get(code) ?? "responds"));
      stream.on("error", () => undefined);
      stream.end(Buffer.alloc(0));
    });
  return inTurn(GRPC_METHODS, call).finally(() => client.close());
}

export function requestRoutes({ address, tls }: Port): Promise<Outcomes> {
  return inTurn(HTTP_ROUTES, async (name) => {
    const [method, path] = name.split(" ");
    const options = { ...parseAddress(address), method, path };
    const secure = { ...options, secureContext: tls };
    const sent = (tls ? requestSecure(secure) : requestPlain(options)).end();
    const received = await once(sent, "response").catch(() => undefined);
    if (received === undefined) return "closed";
    const [response] = received as [IncomingMessage];
    await once(response.resume(), "end");
    if (response.statusCode === 401) return "unauthenticated";
    return response.statusCode === 404 ? "absent" : "responds";
  });
}

function emptyValue(field: Field): unknown {
  const marks = typeof field === "string" ? { type: field } : field;
  if ("array" in marks) return [];
  if ("struct" in marks) return emptyMessage(marks.struct);
  if (marks.type === "string") return "";
  if (marks.type === "boolean") return false;
  if (marks.type === "uuid") return "00000000-0000-0000-0000-000000000000";
  // Not 0, because a Produce request with `acks` 0 gets no response.
  return marks.type === "bytes" || marks.type === "records" ? new Uint8Array() : 1;
}

function emptyMessage(fields: Fields): object {
  return Object.fromEntries(
    Object.entries(fields).map(([name, field]) => [name, emptyValue(field)]),
  );
}

/** Each request gets its own connection, because the server closes a connection that skips the login. */
export async function askKafka({ address, tls }: Port): Promise<Outcomes> {
  const outcomes: Outcomes = new Map();
  for (const { name, api } of HANDLERS.values()) {
    using client = await KafkaClient.open(address, tls);
    const response = client.ask(api, api.max, emptyMessage(api.table.request));
    outcomes.set(
      name,
      await response.then<Outcome, Outcome>(
        () => "responds",
        () => "closed",
      ),
    );
  }
  return outcomes;
}

/** Introduces itself as another server of the cluster. */
export async function greetAsServer({ address, tls }: Port, name: string): Promise<Outcome> {
  const { host = "", port = 0 } = parseAddress(address) ?? {};
  const socket = tls
    ? connectTls({ host, port, secureContext: tls, ALPNProtocols: [RAFT_ALPN] })
    : connect({ host, port });
  const state = { featureLevelMax: 99, damaged: false, committedIndex: 0 };
  const hello = encodeHello({
    protocolMin: PEER_PROTOCOL.min,
    protocolMax: PEER_PROTOCOL.max,
    channel: "data",
    from: { clusterName: CLUSTER, clusterId: "", name: "other", replicaId: 2, ...state },
    to: { name, replicaId: 0 },
    log: "default",
  });
  socket.on("error", () => undefined).write(Buffer.concat(hello.parts));
  return new Promise<Outcome>((resolve) => {
    socket.once("data", () => resolve("responds"));
    socket.once("close", () => resolve("closed"));
  }).finally(() => socket.destroy());
}
