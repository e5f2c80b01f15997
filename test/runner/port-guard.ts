/**
 * Keeps the tests of a process from the ports of other programs on this machine, such as the server
 * of `npm start`. A connection, datagram or listener that breaks a rule never reaches the operating
 * system, and fails the test:
 *
 * - A test listens only on ports that the system chooses, or on those of `freePort()`.
 * - A test reaches only ports that its process has opened. After its file has started a program,
 *   whose ports are unknown here, it may reach all ports on which a test may listen.
 */
import { Socket as UdpSocket } from "node:dgram";
import { subscribe } from "node:diagnostics_channel";
import { Server, Socket } from "node:net";
import type { TestContext } from "node:test";

/** The lowest port of a test. The default ports of proglog, Kafka, Serf and OTLP are below it. */
export const TEST_PORT_MIN = 10_000;
/** The port for tests of an absent server. The guard refuses connections, and drops datagrams. */
const ABSENT_PORT = 1;
/** Other addresses are those of the network namespaces of system tests. */
const THIS_MACHINE = /^(|localhost|(::ffff:)?127\..*|0\.0\.0\.0|::1?)$/i;

const opened = new Set<number>();
const pretended = new Set<number>();
const reported = new Set<string>();
let hasStartedProgram = false;

type Method<This> = (this: This, ...args: unknown[]) => unknown;

interface Place {
  readonly host: string;
  readonly port: number;
}

/** Replaces the methods of Node's sockets. Returns the function to call before each test file. */
export function guardPorts(): () => void {
  subscribe("child_process", () => (hasStartedProgram = true));
  wrap(Socket.prototype, "connect", guardConnect);
  wrap(Server.prototype, "listen", guardListen);
  wrap(UdpSocket.prototype, "bind", guardListen);
  wrap(UdpSocket.prototype, "send", guardSend);
  return () => {
    hasStartedProgram = false;
    reported.clear();
  };
}

/** Until the end of the test, listening on this default port fails as if another program had it. */
export function pretendTaken(t: TestContext, port: number): void {
  pretended.add(port);
  t.after(() => pretended.delete(port));
}

function wrap<This extends object>(
  prototype: This,
  name: string,
  guard: (original: Method<This>) => Method<This>,
): void {
  Reflect.set(prototype, name, guard(Reflect.get(prototype, name) as Method<This>));
}

function guardConnect(connect: Method<Socket>): Method<Socket> {
  return function (...args) {
    // `net.connect` passes its arguments as one array.
    const place = placeOf(args.flat());
    if (place === undefined || admits(place)) return connect.apply(this, args);
    // Writes wait for the outcome, as they do during a real attempt.
    Reflect.set(this, "connecting", true);
    setImmediate(() => this.destroy(systemError("connect", "ECONNREFUSED", place)));
    return this;
  };
}

function guardListen<This extends Server | UdpSocket>(listen: Method<This>): Method<This> {
  return function (...args) {
    const place = placeOf(args);
    if (place !== undefined && place.port > 0 && place.port < TEST_PORT_MIN) {
      if (!pretended.has(place.port)) fail(`listens on the fixed port ${place.port}`);
      setImmediate(() => this.emit("error", systemError("listen", "EADDRINUSE", place)));
      return this;
    }
    this.prependOnceListener("listening", () => {
      const address = this.address();
      if (typeof address === "object" && address !== null) opened.add(address.port);
    });
    return listen.apply(this, args);
  };
}

function guardSend(send: Method<UdpSocket>): Method<UdpSocket> {
  return function (...args) {
    // The port is the last number: an offset and a length may precede it.
    const place = placeOf(args.slice(args.findLastIndex((each) => typeof each === "number")));
    if (place === undefined || admits(place)) return send.apply(this, args);
    const done = args.at(-1);
    if (typeof done === "function") setImmediate(done as (error: null) => void, null);
    return undefined;
  };
}

/** Reads `(port, host)` and `({ port, host })`. Undefined for a path, or for another machine. */
function placeOf([first, second]: readonly unknown[]): Place | undefined {
  const isOptions = typeof first === "object" && first !== null;
  const options = (isOptions ? first : { port: first, host: second }) as Record<string, unknown>;
  const given = options["host"] ?? options["address"];
  const host = typeof given === "string" ? given : "";
  const port = Number(options["port"]);
  const isPath = typeof options["path"] === "string" && options["path"] !== "";
  return !isPath && Number.isInteger(port) && THIS_MACHINE.test(host) ? { host, port } : undefined;
}

/** Whether a connection or datagram may leave. Fails the test if its port is that of a stranger. */
function admits({ host, port }: Place): boolean {
  if (opened.has(port) || (hasStartedProgram && port >= TEST_PORT_MIN)) return true;
  if (port !== ABSENT_PORT) fail(`reaches ${host}:${port}, a port that it did not open`);
  return false;
}

/** Throws outside of the caller, because clients catch errors and retry. */
function fail(what: string): void {
  if (reported.has(what)) return;
  reported.add(what);
  const error = new Error(`the test ${what}: see "Ports and files" in docs/internals/testing.md`);
  process.nextTick(() => {
    throw error;
  });
}

function systemError(syscall: string, code: string, { host, port }: Place): Error {
  const error = new Error(`${syscall} ${code} ${host}:${port}`);
  return Object.assign(error, { code, syscall, address: host, port });
}
