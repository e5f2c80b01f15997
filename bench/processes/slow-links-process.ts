/** TCP proxies that limit the bandwidth of each direction of each connection, or delay it. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { answerParent } from "./answer-parent.ts";

export interface Link {
  readonly bytesPerSecond: number;
  readonly oneWayMs: number;
}

/** The queue of the link. Beyond that, data waits in the sender's socket. */
const QUEUE_MS = 10;

function relay(from: Socket, to: Socket, { bytesPerSecond, oneWayMs }: Link): void {
  const chunks: { readonly chunk: Buffer; readonly atMs: number }[] = [];
  let busyUntilMs = 0;
  const deliver = (): void => {
    const nowMs = performance.now();
    to.cork();
    while (chunks[0] !== undefined && chunks[0].atMs <= nowMs + 0.5) {
      to.write(chunks[0].chunk);
      chunks.shift();
    }
    to.uncork();
    if (busyUntilMs - nowMs < QUEUE_MS) from.resume();
    if (chunks[0] !== undefined) setTimeout(deliver, chunks[0].atMs - nowMs);
  };
  from.on("data", (chunk: Buffer) => {
    const nowMs = performance.now();
    busyUntilMs = Math.max(busyUntilMs, nowMs) + (1_000 * chunk.length) / bytesPerSecond;
    if (busyUntilMs - nowMs >= QUEUE_MS) from.pause();
    if (chunks.push({ chunk, atMs: busyUntilMs + oneWayMs }) === 1) deliver();
  });
  from.on("error", () => undefined).on("close", () => to.destroy());
}

/** Resolves with the port of a proxy for `port`. */
async function open({ port, ...link }: Link & { readonly port: number }): Promise<number> {
  const server = createServer({ noDelay: true }, (client) => {
    const target = connect({ host: "127.0.0.1", port, noDelay: true });
    relay(client, target, link);
    relay(target, client, link);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

answerParent({ open }, () => Promise.resolve());
