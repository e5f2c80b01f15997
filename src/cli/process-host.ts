import { closeSync, fstatSync, openSync } from "node:fs";
import { Socket } from "node:net";
import type { EndSignal, Host } from "./host.ts";

/** A part of Node's terminal streams that their types do not declare. */
interface TerminalStream {
  readonly _handle?: { readonly setBlocking?: (isBlocking: boolean) => void };
}

/**
 * Sets up the process as the host of a command line. Call it first: until then, a failed write to standard error or a
 * signal that should be ignored ends the process.
 */
export function takeProcess(): Host {
  const { stdout, stderr, env, pid } = process;
  ignoreStandardErrorFailures();
  // By default, Node opens its debugger port on SIGUSR1, where every user of this machine can run code as the
  // server. Log rotation may send this signal, because other servers reopen their log files on it.
  process.on("SIGUSR1", ignore);
  const endSignals: EndSignal[] = ["SIGINT", "SIGBREAK", "SIGTERM"];
  if (hasTerminal()) endSignals.push("SIGHUP");
  else process.on("SIGHUP", ignore);
  return {
    // A getter, because reading `process.stdin` opens it, and only some commands need it.
    get stdin() {
      return process.stdin;
    },
    stdout,
    stderr,
    env,
    pid,
    onEndSignal: (listener) => {
      for (const signal of endSignals) process.on(signal, listener);
      return () => {
        for (const signal of endSignals) process.off(signal, listener);
      };
    },
    onReaderGone,
    ownsProcess: true,
    exit: (code) => process.exit(code),
  };
}

/**
 * Whether the process writes to a terminal, in which case SIGHUP means that the terminal was closed. On Windows, SIGHUP
 * always means that the console was closed.
 *
 * Without a terminal, SIGHUP conventionally requests a reload. The server can ignore that request, because it already
 * watches its certificate and policy files.
 *
 * This check also covers `nohup`, which always redirects stdout and stderr away from the terminal. `nohup` sets SIGHUP
 * to be ignored too, but that cannot be detected, because Node resets signal dispositions at startup.
 */
function hasTerminal(): boolean {
  return process.platform === "win32" || process.stdout.isTTY || process.stderr.isTTY;
}

/** Messages that cannot be written are dropped. They never end or block the process. */
function ignoreStandardErrorFailures(): void {
  const { stderr } = process;
  stderr.on("error", ignore);
  // Node writes to terminals synchronously, so a paused one (Ctrl-S) would block the event loop.
  if (stderr.isTTY) (stderr as TerminalStream)._handle?.setBlocking?.(false);
}

function ignore(): void {
  // Deliberately empty. Registering any listener disables Node's default handling of a signal or an `error` event.
}

/** The subset of Node's internal TCP binding that `onReaderGone` uses. */
interface TcpBinding {
  readonly TCP: new (type: number) => { open(descriptor: number): number };
  readonly constants: { readonly SOCKET: number };
}

/**
 * Calls `listener` when the last reader of standard output closes the pipe, even if nothing is being written. Returns a
 * function that removes the listener.
 *
 * Linux reports the closed pipe as POLLERR (`man 2 poll`), but only if the write end is being polled. To make Node poll
 * it, this function wraps the write end in a socket and starts a read, which fails when the pipe closes. On other
 * systems, or if Node rejects the socket, the closed pipe is detected only at the next write.
 */
function onReaderGone(listener: () => void): () => void {
  if (process.platform !== "linux" || !fstatSync(1).isFIFO()) return ignore;
  let descriptor: number | undefined;
  try {
    const { binding } = process as unknown as { readonly binding: (name: string) => TcpBinding };
    const { TCP, constants } = binding("tcp_wrap");
    // Open the stdout pipe again to get a separate file descriptor, because Node already polls descriptor 1.
    descriptor = openSync("/proc/self/fd/1", "w");
    const handle = new TCP(constants.SOCKET);
    if (handle.open(descriptor) !== 0) throw new Error("the descriptor cannot be watched");
    const options = { handle, readable: true, writable: false };
    const socket = new Socket(options);
    socket.on("error", listener).resume().unref();
    return () => void socket.off("error", listener).on("error", ignore).destroy();
  } catch {
    if (descriptor !== undefined) closeSync(descriptor);
    return ignore;
  }
}
