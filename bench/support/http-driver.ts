import { Agent, request } from "node:http";
import { Agent as HttpsAgent } from "node:https";

/** Turns on HTTPS, and authenticates each request. */
export interface HttpLogin {
  readonly ca: string;
  readonly authorization: string;
}

/** A `node:http` client with persistent connections. */
export class HttpDriver implements Disposable {
  readonly #agent: Agent;
  readonly #url: string;
  readonly #headers: Readonly<Record<string, string>>;

  constructor(address: string, path: string, connections: number, login?: HttpLogin) {
    const options = { keepAlive: true, maxSockets: connections };
    this.#agent = login ? new HttpsAgent({ ...options, ca: login.ca }) : new Agent(options);
    this.#url = `${login ? "https" : "http"}://${address}${path}`;
    this.#headers = login ? { authorization: login.authorization } : {};
  }

  /** Returns the body of the answer. Rejects unless the status is 200. */
  post(body: Uint8Array): Promise<string> {
    const headers = { "content-type": "application/json", "content-length": body.length };
    return this.#send("POST", headers, body);
  }

  get(): Promise<string> {
    return this.#send("GET", {});
  }

  #send(
    method: string,
    headers: Record<string, string | number>,
    body?: Uint8Array,
  ): Promise<string> {
    return new Promise((resolve, reject) => {
      const options = { agent: this.#agent, method, headers: { ...headers, ...this.#headers } };
      const sent = request(this.#url, options, (answer) => {
        const chunks: Buffer[] = [];
        answer.on("data", (chunk: Buffer) => chunks.push(chunk));
        answer.on("error", reject);
        answer.on("end", () => {
          const text = Buffer.concat(chunks).toString();
          if (answer.statusCode === 200) resolve(text);
          else reject(new Error(`${answer.statusCode ?? "?"}: ${text}`));
        });
      });
      sent.on("error", reject);
      sent.end(body);
    });
  }

  [Symbol.dispose](): void {
    this.#agent.destroy();
  }
}
