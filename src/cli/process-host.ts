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
 * Whether SIGHUP means that the terminal was closed. `nohup` cannot be detected by an ignored SIGHUP, because Node
 * resets signal dispositions at its start, but `nohup` always redirects standard output and standard error from the
 * terminal. Without a terminal, SIGHUP is a request to reload. It can be ignored, because the server watches its
 * certificates and policies. On Windows, it always means that the console was closed.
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
  // A listener replaces the default action of a signal or an error.
}

/** The subset of Node's internal TCP binding that `onReaderGone` uses. */
interface TcpBinding {
  readonly TCP: new (type: number) => { open(descriptor: number): number };
  readonly constants: { readonly SOCKET: number };
}

/**
 * Calls `listener` when the last reader of standard output has closed its end of the pipe, even while nothing is
 * written. The result unsubscribes.
 *
 * Linux reports this by POLLERR (`man 2 poll`) for a watched descriptor. Node watches the write end of a pipe for
 * reading only if it is opened as a socket; the read then fails. On other systems, and if Node does not allow this, a
 * closed pipe is noticed at the next write.
 */
function onReaderGone(listener: () => void): () => void {
  if (process.platform !== "linux" || !fstatSync(1).isFIFO()) return ignore;
  let descriptor: number | undefined;
  try {
    const { binding } = process as unknown as { readonly binding: (name: string) => TcpBinding };
    const { TCP, constants } = binding("tcp_wrap");
    // A second descriptor of the same pipe, because Node already watches the first one.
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
