const INTERVAL_MS = 100;
/** For output that cannot be overwritten, such as a log file: shows the progress once a minute. */
const LOG_INTERVAL_MS = 60_000;
const CLEAR_LINE = "\r\u001b[K";

/** The last line of the output, with the progress of the tests. */
export class Progress {
  readonly #out = process.stdout;
  readonly #startedAt = performance.now();
  readonly #filesCount: number;
  #files = 0;
  #tests = 0;
  #shownAt = 0;

  constructor(filesCount: number) {
    this.#filesCount = filesCount;
  }

  beginFile(): void {
    this.#files += 1;
    this.#show();
  }

  endTest(): void {
    this.#tests += 1;
    this.#show();
  }

  /** Prints lines above the progress line. */
  print(text: string): void {
    this.clear();
    this.#out.write(text);
  }

  clear(): void {
    if (this.#out.isTTY) this.#out.write(CLEAR_LINE);
  }

  #show(): void {
    const now = performance.now() - this.#startedAt;
    if (now - this.#shownAt < (this.#out.isTTY ? INTERVAL_MS : LOG_INTERVAL_MS)) return;
    this.#shownAt = now;
    const line = `${this.#files} of ${this.#filesCount} files, ${this.#tests} tests, ${Math.round(now / 1_000)} s`;
    this.#out.write(this.#out.isTTY ? `${CLEAR_LINE}${line}` : `${line}\n`);
  }
}
