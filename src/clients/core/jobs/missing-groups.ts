import { limits, type Warnings } from "#base";

/** A worker that starts together with the program creates its group well within this time. */
export const MISSING_GROUP_WARNING_MS = 3_000;

/** Warns if a group stays missing: its name is probably misspelled, and its jobs would seem to wait forever. */
export class MissingGroups {
  readonly #warnings: Warnings;
  readonly #sinceMs = new Map<string, number>();

  constructor(warnings: Warnings) {
    this.#warnings = warnings;
  }

  async watch<T extends { readonly groupMissing?: boolean }>(
    { log, group }: { readonly log: string; readonly group: string },
    call: Promise<T>,
  ): Promise<T> {
    const sentMs = performance.now();
    const response = await call;
    const key = `${log} ${group}`;
    const sinceMs = this.#sinceMs.get(key) ?? sentMs;
    this.#sinceMs.delete(key);
    if (response.groupMissing !== true) return response;
    if (this.#sinceMs.size >= limits.warningsMax) this.#sinceMs.clear();
    this.#sinceMs.set(key, sinceMs);
    if (performance.now() - sinceMs >= MISSING_GROUP_WARNING_MS) {
      this.#warnings.once(
        `the group "${group}" does not exist in the topic "${log}", so its jobs are waiting: check the name, or start a worker`,
      );
    }
    return response;
  }
}
