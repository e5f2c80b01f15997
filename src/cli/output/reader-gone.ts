import { closeSync, fstatSync, openSync } from "node:fs";
import { Socket } from "node:net";

/** The used part of Node's internal handle for TCP sockets. */
interface TcpBinding {
  readonly TCP: new (type: number) => { open(descriptor: number): number };
  readonly constants: { readonly SOCKET: number };
}

/**
 * Calls `listener` when the last reader of standard output has closed its end of the pipe, also while nothing is written.
 * The result unsubscribes.
 *
 * Linux reports this by POLLERR (`man 2 poll`) for a watched descriptor. Node watches the write end of a pipe for reading
 * only if it is opened as a socket; the read then fails. On other systems, and if Node does not allow this, a closed pipe
 * is noticed at the next write.
 */
export function onReaderGone(listener: () => void): () => void {
  const nothing = (): void => undefined;
  if (process.platform !== "linux" || !fstatSync(1).isFIFO()) return nothing;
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
    return () => void socket.off("error", listener).on("error", nothing).destroy();
  } catch {
    if (descriptor !== undefined) closeSync(descriptor);
    return nothing;
  }
}
