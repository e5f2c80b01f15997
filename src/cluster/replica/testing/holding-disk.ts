import { seededRandom } from "#base";
import type { Disk, DiskFile } from "#storage/log";
import { diskError, FaultDisk } from "../../../../sim/disk/index.ts";
import type { DiskErrorCode } from "../../../../sim/disk/index.ts";
import { callsOf } from "../../../storage/log/disk/disk.ts";

type CallKind = "read" | "write" | "sync";

/** A simulated disk on which a test can block I/O to segment files, and later complete or fail it. */
export class HoldingDisk extends FaultDisk implements Disk {
  /** Later calls of this kind wait for `release` or `fail`. */
  holds: CallKind | undefined;
  /** The number of fsyncs of stores that have begun. */
  syncCount = 0;
  readonly #held: ((failure?: DiskErrorCode) => void)[] = [];
  #onHeld: (() => void) | undefined;

  constructor() {
    super({ random: seededRandom(1) });
  }

  override async open(...[path, mode]: Parameters<Disk["open"]>): Promise<DiskFile> {
    const file = await super.open(path, mode);
    if (!path.endsWith(".log")) return file;
    return {
      ...callsOf(file),
      // Disable synchronous writes, so that the log issues a separate write and fsync for each group of entries.
      openDurable: () => Promise.resolve(undefined),
      read: (into, position) => this.#pass("read", path).then(() => file.read(into, position)),
      write: (bytes, position) => this.#pass("write", path).then(() => file.write(bytes, position)),
      sync: () => {
        this.syncCount += 1;
        return this.#pass("sync", path).then(() => file.sync());
      },
    };
  }

  /** Resolves once at least one I/O call is blocked. */
  async held(): Promise<void> {
    if (this.#held.length === 0) await new Promise<void>((resolve) => (this.#onHeld = resolve));
  }

  /** Lets the currently blocked I/O calls proceed. Later calls are still blocked. */
  release(): void {
    for (const end of this.#held.splice(0)) end();
  }

  /** Fails the currently blocked I/O calls with `code`. Later calls are still blocked. */
  fail(code: DiskErrorCode): void {
    for (const end of this.#held.splice(0)) end(code);
  }

  /** Lets the currently blocked I/O calls proceed, and stops blocking new ones. */
  resume(): void {
    this.holds = undefined;
    this.release();
  }

  #pass(kind: CallKind, path: string): Promise<void> {
    if (kind !== this.holds) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#held.push((code) =>
        code === undefined ? resolve() : reject(diskError(code, kind, path)),
      );
      this.#onHeld?.();
    });
  }
}
