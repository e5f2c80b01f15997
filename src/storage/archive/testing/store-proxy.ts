import { once } from "node:events";
import { Agent, createServer, request } from "node:http";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** Delivers an intercepted request to the store, and discards the response. */
export type Deliver = () => Promise<void>;

/**
 * Returns a handler to intercept the request. The client gets no response, and is disconnected when the handler
 * finishes.
 */
export type Interceptor = (
  method: string,
  url: string,
) => ((deliver: Deliver) => Promise<unknown>) | undefined;

/** An HTTP proxy on loopback in front of an S3 server, which delays or intercepts requests. */
export class StoreProxy implements AsyncDisposable {
  /** Latency added to each request, to simulate a remote store. */
  delayMs = 0;
  intercept: Interceptor | undefined;
  requests = 0;
  sentBytes = 0;
  readonly #store: string;
  readonly #server: Server = createServer((from, to) => {
    this.#take(from, to).catch(() => to.destroy());
  });
  readonly #agent = new Agent({ keepAlive: true });

  private constructor(store: string) {
    this.#store = store;
  }

  /** `store`: the URL of the S3 server. */
  static async start(store: string): Promise<StoreProxy> {
    const proxy = new StoreProxy(store);
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    this.#agent.destroy();
    await closed;
  }

  async #take(from: IncomingMessage, to: ServerResponse): Promise<void> {
    this.requests++;
    // Forward the `Host` header unchanged, because the signature covers it.
    const { method = "", url: path = "", headers } = from;
    const options = { method, path, headers, agent: this.#agent };
    const handle = this.intercept?.(method, path);
    if (handle !== undefined) {
      const body = await buffer(from);
      await handle(async () => {
        const [response] = (await once(request(this.#store, options).end(body), "response")) as [
          IncomingMessage,
        ];
        await buffer(response);
      });
      to.destroy();
      return;
    }
    if (this.delayMs > 0) await sleep(this.delayMs);
    if (to.destroyed) return;
    const sent = request(this.#store, options, (response) => {
      response.on("error", () => to.destroy());
      response.on("data", ({ length }: Buffer) => (this.sentBytes += length));
      response.pipe(to.writeHead(response.statusCode ?? 502, response.headers));
    });
    sent.on("error", () => to.destroy());
    to.on("close", () => {
      if (!to.writableFinished) sent.destroy();
    });
    from.pipe(sent);
  }
}
