import { Agent, request } from "node:http";

/** A `node:http` client with persistent connections. */
export class HttpDriver implements Disposable {
  readonly #agent: Agent;
  readonly #url: string;

  constructor(address: string, path: string, connections: number) {
    this.#agent = new Agent({ keepAlive: true, maxSockets: connections });
    this.#url = `http://${address}${path}`;
  }

  /** Returns the body of the answer. Rejects unless the status is 200. */
  post(body: Uint8Array): Promise<string> {
    const headers = { "content-type": "application/json", "content-length": body.length };
    return new Promise((resolve, reject) => {
      const options = { agent: this.#agent, method: "POST", headers };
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
