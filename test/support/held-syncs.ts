import { type Disk, realDisk } from "../../src/storage/log/index.ts";

/** The real disk, whose fsyncs wait from `hold` until `release`. Meanwhile nothing is committed. */
export class HeldSyncs {
  #waiting: (() => void)[] | undefined;

  readonly disk: Disk = {
    ...realDisk,
    open: async (path, mode) => {
      const file = await realDisk.open(path, mode);
      return {
        read: (into, position) => file.read(into, position),
        write: (content, position) => file.write(content, position),
        truncate: (length) => file.truncate(length),
        size: () => file.size(),
        close: () => file.close(),
        sync: async () => {
          const waiting = this.#waiting;
          if (waiting !== undefined) await new Promise<void>((resolve) => waiting.push(resolve));
          await file.sync();
        },
      };
    },
  };

  /** Whether an fsync waits. */
  get isHolding(): boolean {
    return (this.#waiting?.length ?? 0) > 0;
  }

  hold(): void {
    this.#waiting ??= [];
  }

  release(): void {
    for (const resume of this.#waiting ?? []) resume();
    this.#waiting = undefined;
  }
}
