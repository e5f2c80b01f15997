import { createRequire } from "node:module";

interface Runner {
  readonly running: boolean;
  readonly fetchManager: { stop(): Promise<void> };
  fetch: (this: Runner, nodeId: string) => Promise<unknown[]>;
}

/**
 * If the list of brokers changes while a consumer of kafkajs 2.2.4 stops, it starts new fetchers. These
 * loop without I/O, which blocks the whole process. After this call, they stop too.
 */
export function stopLateFetchers(): void {
  const { prototype } = createRequire(import.meta.url)("kafkajs/src/consumer/runner.js") as {
    prototype: Runner;
  };
  const { fetch } = prototype;
  prototype.fetch = function (nodeId) {
    if (!this.running) void this.fetchManager.stop();
    return fetch.call(this, nodeId);
  };
}
