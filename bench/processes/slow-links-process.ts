/** TCP proxies that delay each direction of each connection. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { argv } from "node:process";
import { answerParent } from "./answer-parent.ts";

const oneWayMs = Number(argv[2]);

function relay(from: Socket, to: Socket): void {
  const chunks: { readonly chunk: Buffer; readonly atMs: number }[] = [];
  const deliver = (): void => {
    const nowMs = performance.now();
    to.cork();
    while (chunks[0] !== undefined && chunks[0].atMs <= nowMs + 0.5) {
      to.write(chunks[0].chunk);
      chunks.shift();
    }
    to.uncork();
    if (chunks[0] !== undefined) setTimeout(deliver, chunks[0].atMs - nowMs);
  };
  from.on("data", (chunk: Buffer) => {
    if (chunks.push({ chunk, atMs: performance.now() + oneWayMs }) === 1) deliver();
  });
  from.on("error", () => undefined).on("close", () => to.destroy());
}

/** Resolves with the port of a proxy for `port`. */
async function open(port: number): Promise<number> {
  const server = createServer({ noDelay: true }, (client) => {
    const target = connect({ host: "127.0.0.1", port, noDelay: true });
    relay(client, target);
    relay(target, client);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

answerParent({ open }, () => Promise.resolve());
