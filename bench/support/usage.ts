interface Measured {
  readonly cpuSeconds: number;
}

/** The CPU time of this process so far, for all threads. */
export function cpuMicros(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

const THIS_PROCESS: Measured = {
  get cpuSeconds() {
    return cpuMicros() / 1e6;
  },
};

/**
 * Adds up the processor time of client and server, so that a note can show which of them limits a
 * row.
 */
export class Usage {
  readonly #server: Measured;
  readonly #client: Measured;
  #clientSeconds = 0;
  #serverSeconds = 0;
  #records = 0;

  constructor(server: Measured, client: Measured = THIS_PROCESS) {
    this.#server = server;
    this.#client = client;
  }

  /** Runs the work with this number of records. Returns the records per second. */
  async rate(records: number, work: () => Promise<unknown>): Promise<number> {
    let seconds = 0;
    await this.add(async () => {
      const startMs = performance.now();
      await work();
      seconds = (performance.now() - startMs) / 1000;
      return { records };
    });
    return records / seconds;
  }

  /** Runs work that counts its records itself. */
  async add<T extends { readonly records: number }>(work: () => Promise<T>): Promise<T> {
    const client = this.#client.cpuSeconds;
    const server = this.#server.cpuSeconds;
    const done = await work();
    this.#clientSeconds += this.#client.cpuSeconds - client;
    this.#serverSeconds += this.#server.cpuSeconds - server;
    this.#records += done.records;
    return done;
  }

  /** The processor time per record of the client and the server. */
  toString(): string {
    const micros = (seconds: number): string =>
      String(Number(((seconds / this.#records) * 1e6).toPrecision(2)));
    return `${micros(this.#clientSeconds)} + ${micros(this.#serverSeconds)} us`;
  }
}
