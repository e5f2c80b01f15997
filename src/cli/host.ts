import type { Readable, Writable } from "node:stream";

/** The signals that stop a command. `SIGHUP` means that the terminal was closed; `SIGBREAK` is Windows' Ctrl-Break. */
export type EndSignal = "SIGINT" | "SIGBREAK" | "SIGTERM" | "SIGHUP";

/** The environment in which a command line runs: the process, or a test. */
export interface Host {
  readonly stdin: Readable;
  /** Receives only a command's results. Messages and logs go to `stderr`. */
  readonly stdout: Writable & { readonly isTTY?: boolean };
  /** For messages and logs. */
  readonly stderr: Writable & { readonly isTTY?: boolean };
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly pid: number;
  /** Calls `listener` for each termination signal. Returns a function that removes the listener. */
  onEndSignal(listener: (signal: EndSignal) => void): () => void;
  /**
   * Calls `listener` when the last reader of standard output closes the pipe, if the host can detect that. Returns a
   * function that removes the listener.
   */
  onReaderGone?(listener: () => void): () => void;
  /** True when the process runs nothing but this command. */
  readonly ownsProcess?: boolean;
  /** Exits the process immediately, even if work is in progress. */
  exit(code: number): void;
}
