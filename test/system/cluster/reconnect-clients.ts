/**
 * Some of the clients of `reconnect.ts`, which describes them: `reconnect-clients.ts ADDRESSES
 * COUNT`.
 */
import { connect, ProglogError, type Client } from "../../../src/clients/node/index.ts";

// Source maps are disabled, as in applications, because they slow down the creation of errors.
process.setSourceMapsEnabled(false);
const [addresses = "", count = ""] = process.argv.slice(2);
const clients = Array.from({ length: Number(count) }, () => connect(addresses));
const streams = clients.map((client) => client.records({ from: 0, follow: true, limit: 2 }));
let following: readonly Promise<unknown>[] = [];

const DEEDS: Readonly<Record<string, () => Promise<unknown>>> = {
  async follow() {
    await Promise.all(streams.map((stream) => stream.next()));
    following = streams.map((stream) => stream.next());
  },
  async append() {
    await Promise.all([...clients.map(append), ...following]);
  },
};

process.on("message", (what: string) => {
  void DEEDS[what]?.().then(() => process.send?.("done"));
});
// Open connections would keep this process alive after its parent was killed.
process.once("disconnect", () => process.exit());

/**
 * Retries until it succeeds: a busy machine may reject connections for longer than the client's own
 * retries.
 */
async function append(client: Client): Promise<void> {
  for (;;) {
    try {
      await client.produce({ value: Buffer.from("after") });
      return;
    } catch (error) {
      if (!(error instanceof ProglogError && error.retryable)) throw error;
    }
  }
}
