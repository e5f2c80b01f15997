import { join } from "node:path";
import { isError, misconfigured } from "#base";
import type { Observer } from "#base";
import type { DataDirectory } from "#storage/log";

const FILE = "diverged";
const CONTENT = /^(\w+ \d+) ([1-9]\d*)\n$/;

type Directory = Pick<DataDirectory, "path" | "meta" | "readSmallFile" | "replaceSmallFile">;

/**
 * Keeps `ReplicaStatus.divergedIndex` across restarts. A follower cannot detect the divergence again once it has
 * committed an entry of the new leader.
 *
 * The file names the cluster and the replica, so it no longer applies after a recovery, even if an earlier release
 * recovers the directory.
 */
export class DivergenceMarker {
  readonly #directory: Directory;
  readonly #observer: Observer;
  #unsavedIndex = 0;
  #saving: Promise<void> | undefined;

  constructor(directory: Directory, observer: Observer) {
    this.#directory = directory;
    this.#observer = observer;
  }

  /** The saved index, or 0. */
  async read(): Promise<number> {
    const bytes = await this.#directory.readSmallFile(FILE);
    if (bytes === undefined) return 0;
    const [, owner, index] = CONTENT.exec(Buffer.from(bytes).toString()) ?? [];
    if (owner === undefined) {
      throw misconfigured(
        `${join(this.#directory.path, FILE)} is damaged. This file indicates that the server's log has diverged from the leader's: export the records, then replace this server`,
      );
    }
    return owner === this.#owner ? Number(index) : 0;
  }

  save(index: number): void {
    this.#unsavedIndex = index;
    this.#saving = this.#write();
  }

  /** Waits for the write, and retries it if it has failed. */
  async close(): Promise<void> {
    await this.#saving;
    if (this.#unsavedIndex > 0) await this.#write();
  }

  get #owner(): string {
    const { clusterId, replicaId } = this.#directory.meta;
    return `${clusterId} ${replicaId}`;
  }

  /** A failure must not stop the server, because a restart would then clear the mark. */
  async #write(): Promise<void> {
    const index = this.#unsavedIndex;
    try {
      await this.#directory.replaceSmallFile(FILE, Buffer.from(`${this.#owner} ${index}\n`));
      this.#unsavedIndex = 0;
    } catch (error) {
      const cause = isError(error) ? error.message : String(error);
      const reason = `${join(this.#directory.path, FILE)} cannot be written (${cause}): do not restart this server until you have exported its records`;
      this.#observer.log("error", "replica.diverged", { index, reason });
    }
  }
}

export async function removeDivergenceMarker({ disk, path }: DataDirectory): Promise<void> {
  if (!(await disk.list(path)).includes(FILE)) return;
  await disk.unlink(join(path, FILE));
  await disk.syncDirectory(path);
}
