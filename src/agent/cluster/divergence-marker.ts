import { join } from "node:path";
import { isError, misconfigured } from "#base";
import type { Observer } from "#base";
import type { DataDirectory } from "#storage/log";

const FILE = "diverged";
const CONTENT = /^(\w+ \d+) ([1-9]\d*)\n$/;

type Directory = Pick<DataDirectory, "path" | "meta" | "readSmallFile" | "replaceSmallFile">;

/**
 * Records in a file that this server's committed entries differ from the leader's (`ReplicaStatus.divergedIndex`). The
 * file is needed because, once a follower has committed an entry of the new leader, it could not detect the divergence
 * again after a restart.
 *
 * The file includes the cluster id and replica id, and is ignored unless both match. Disaster recovery therefore
 * invalidates it.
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

  /** Reads the index at which the log diverged. Returns 0 if there is no marker file for this cluster and replica. */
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

  /** Waits for a pending write of the marker file. If that write failed, tries once more. */
  async close(): Promise<void> {
    await this.#saving;
    if (this.#unsavedIndex > 0) await this.#write();
  }

  get #owner(): string {
    const { clusterId, replicaId } = this.#directory.meta;
    return `${clusterId} ${replicaId}`;
  }

  /**
   * Writes the marker file. If the write fails, the server logs the error and keeps running. Exiting would lose the
   * only record of the divergence, which is in memory, and the restarted server would no longer report the problem.
   */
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
