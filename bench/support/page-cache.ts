import { spawn } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";

const DROP_SCRIPT = `while read -r path; do
  dd of="$path" oflag=nocache conv=notrunc,fdatasync count=0 status=none </dev/null || exit
  echo
done`;

/**
 * Drops files from the page cache, through one shell for all rounds. After a fork of this process, the
 * first write to each page of its heap would fault, and after a blocking call all timers would be due.
 */
export class PageCache implements Disposable {
  readonly #shell = spawn("sh", ["-c", DROP_SCRIPT], { stdio: ["pipe", "pipe", "inherit"] });
  readonly #answers = createInterface(this.#shell.stdout)[Symbol.asyncIterator]();

  /** Makes the next reads of the log's files go to the disk. */
  async drop(directory: string): Promise<void> {
    // The first segment comes last, because the log's background check reads it meanwhile.
    for (const path of filesOf(directory).sort().reverse()) {
      this.#shell.stdin.write(`${path}\n`);
      if ((await this.#answers.next()).done === true) throw new Error(`dd failed for ${path}`);
    }
  }

  [Symbol.dispose](): void {
    this.#shell.stdin.end();
  }
}

/** The files of all segments, in our layout or in Kafka's. */
export function filesOf(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => /\d\.(log|side|parts|index|time|timeindex)$/.test(name))
    .map((name) => join(directory, name));
}
