import { constants } from "node:fs";
import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { ProglogError } from "#base";
import type { Clock, Observer } from "#base";
import type { Clocks } from "#cluster/gossip";
import { isSeed } from "./joiner.ts";
import * as limits from "./limits.ts";

/**
 * The gossip state that is saved across restarts. The addresses let this member rejoin the cluster, and the Lamport
 * clocks let it recognize events from before the restart.
 */
export interface Snapshot {
  /** The name of the member that wrote the snapshot. A member with another name ignores it. */
  readonly name: string;
  readonly clocks: Clocks;
  /** Addresses of the members that were alive, as `host:port`. */
  readonly addresses: readonly string[];
}

/** Storage for a snapshot. */
export interface SnapshotStore {
  /** Undefined if there is no snapshot. */
  read(): Promise<string | undefined>;
  write(text: string): Promise<void>;
}

const FORMAT = 1;
/** Symbolic links in a data directory are not followed. Windows has no O_NOFOLLOW; the undefined value counts as 0. */
const READ = constants.O_RDONLY | constants.O_NOFOLLOW;

function writeSnapshot(snapshot: Snapshot): string {
  const { name, clocks, addresses } = snapshot;
  const text = {
    format: FORMAT,
    name,
    member_time: clocks.time,
    event_time: clocks.eventTime,
    query_time: clocks.queryTime,
    addresses,
  };
  return `${JSON.stringify(text, undefined, 2)}\n`;
}

/** Parses a snapshot. Undefined if it is incomplete or belongs to another member; the start then needs a seed. */
export function readSnapshot(text: string, name: string): Snapshot | undefined {
  const read = parse(text);
  if (read?.["format"] !== FORMAT || read["name"] !== name) return undefined;
  const { addresses } = read;
  const times = [read["member_time"], read["event_time"], read["query_time"]];
  if (!times.every(isTime) || !Array.isArray(addresses) || !addresses.every(isAddress)) {
    return undefined;
  }
  const [time = 1, eventTime = 1, queryTime = 1] = times;
  const clocks = { time, eventTime, queryTime };
  return { name, clocks, addresses: addresses.slice(0, limits.snapshotMembersMax) };
}

function parse(text: string): Readonly<Record<string, unknown>> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? { ...value } : undefined;
  } catch {
    return undefined;
  }
}

function isTime(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 1;
}

function isAddress(value: unknown): value is string {
  return typeof value === "string" && isSeed(value);
}

/**
 * Stores the snapshot in a file, which is replaced as a whole. It is not fsynced, so after a power failure it can be empty
 * or old. The next start then needs a seed, like the first one.
 */
export function fileSnapshot(file: string): SnapshotStore {
  return {
    read: async () => {
      try {
        const bytes = await readFile(file, { flag: READ });
        return bytes.length > limits.snapshotBytesMax ? undefined : bytes.toString("utf8");
      } catch (cause) {
        const { code, message } = cause as NodeJS.ErrnoException;
        if (code === "ENOENT") return undefined;
        if (code === "ELOOP") {
          const sentence = `${file} is a symbolic link: delete it, and the server will recreate the file`;
          throw new ProglogError("CONFIGURATION", sentence, { cause });
        }
        throw new ProglogError("STORAGE_FAILED", `${file} cannot be read: ${message}`, { cause });
      }
    },
    write: async (text) => {
      const temporary = `${file}.tmp`;
      await mkdir(path.dirname(file), { recursive: true });
      await rm(temporary, { force: true });
      await writeFile(temporary, text, { flag: "wx" });
      await rename(temporary, file);
    },
  };
}

/** Writes a snapshot after changes, at most once per `limits.snapshotIntervalMs`, and a final one on close. */
export class SnapshotKeeper {
  readonly #store: SnapshotStore;
  readonly #clock: Clock;
  readonly #observer: Observer;
  readonly #take: () => Snapshot;
  #written = "";
  #writing: Promise<void> = Promise.resolve();
  #cancel: (() => void) | undefined;
  #hasFailed = false;

  constructor(store: SnapshotStore, clock: Clock, observer: Observer, take: () => Snapshot) {
    this.#store = store;
    this.#clock = clock;
    this.#observer = observer;
    this.#take = take;
  }

  /** Schedules a write, because something has changed. */
  touch(): void {
    this.#cancel ??= this.#clock.after(limits.snapshotIntervalMs, () => {
      this.#cancel = undefined;
      void this.#write();
    });
  }

  async close(): Promise<void> {
    this.#cancel?.();
    await this.#write();
  }

  #write(): Promise<void> {
    const text = writeSnapshot(this.#take());
    this.#writing = this.#writing.then(() => this.#writeNow(text));
    return this.#writing;
  }

  async #writeNow(text: string): Promise<void> {
    if (text === this.#written) return;
    try {
      await this.#store.write(text);
      this.#written = text;
      this.#hasFailed = false;
    } catch (error) {
      // The failure is not fatal: only the next start needs the snapshot, and it can use a seed instead.
      if (!this.#hasFailed) {
        this.#observer.log("warn", "gossip.snapshot-failed", { error: String(error) });
      }
      this.#hasFailed = true;
    }
  }
}
