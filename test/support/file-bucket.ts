/** An S3 server on loopback that keeps its objects in files. It checks MD5s and conditions, but no signatures. */
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createReadStream, createWriteStream, mkdirSync, openSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";

interface Stored {
  readonly path: string;
  readonly sizeBytes: number;
  readonly etag: string;
}

export class FileBucket implements AsyncDisposable {
  readonly #folder: string;
  readonly #objects = new Map<string, Stored>();
  readonly #server = createServer((request, response) => {
    this.#serve(request, response).catch(() => response.destroy());
  });

  private constructor(folder: string) {
    this.#folder = folder;
  }

  static async start(folder: string): Promise<FileBucket> {
    mkdirSync(folder);
    const bucket = new FileBucket(folder);
    await once(bucket.#server.listen(0, "127.0.0.1"), "listening");
    return bucket;
  }

  get env(): Readonly<Record<string, string>> {
    const { port } = this.#server.address() as AddressInfo;
    return {
      AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${port}`,
      AWS_ACCESS_KEY_ID: "test",
      AWS_SECRET_ACCESS_KEY: "test-secret",
    };
  }

  clear(): void {
    for (const key of this.#objects.keys()) this.#delete(key);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close().closeAllConnections();
    await once(this.#server, "close");
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { pathname, searchParams: query } = new URL(request.url ?? "", "http://127.0.0.1");
    const key = pathname.split("/").slice(2).join("/");
    if (request.method === "PUT") return this.#put(key, request, response);
    if (query.has("delete")) {
      for (const [, each = ""] of (await text(request)).matchAll(/<Key>(.*?)<\/Key>/g)) {
        this.#delete(each);
      }
      return response.end("<DeleteResult></DeleteResult>");
    }
    if (query.has("list-type")) {
      const rows = [...this.#objects]
        .filter(([each]) => each.startsWith(query.get("prefix") ?? ""))
        .map(
          ([each, { sizeBytes }]) =>
            `<Contents><Key>${each}</Key><Size>${sizeBytes}</Size></Contents>`,
        );
      return response.end(
        `<ListBucketResult><IsTruncated>false</IsTruncated>${rows.join("")}</ListBucketResult>`,
      );
    }
    const stored = this.#objects.get(key);
    if (stored === undefined) return reject(response, 404, "NoSuchKey");
    const { path, sizeBytes, etag } = stored;
    if (sizeBytes === 0) return response.writeHead(200, { etag, "content-length": 0 }).end();
    const [start = 0, last = Infinity] = request.headers.range?.match(/\d+/g)?.map(Number) ?? [];
    const end = Math.min(last, sizeBytes - 1);
    const range = `bytes ${start}-${end}/${sizeBytes}`;
    response.writeHead(206, { etag, "content-range": range, "content-length": end + 1 - start });
    const fd = openSync(path, "r");
    return pipeline(createReadStream(path, { fd, start, end, highWaterMark: 2 ** 20 }), response);
  }

  async #put(key: string, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { headers } = request;
    const path = join(this.#folder, randomUUID());
    const hash = createHash("md5");
    request.on("data", (chunk: Buffer) => hash.update(chunk));
    await pipeline(request, createWriteStream(path, { highWaterMark: 2 ** 20 }));
    const md5 = hash.digest();
    if (md5.toString("base64") !== headers["content-md5"]) {
      return reject(response, 400, "BadDigest");
    }
    const isConditional = "if-match" in headers || "if-none-match" in headers;
    if (isConditional && headers["if-match"] !== this.#objects.get(key)?.etag) {
      return reject(response, 412, "PreconditionFailed");
    }
    const etag = `"${md5.toString("hex")}"`;
    this.#delete(key);
    this.#objects.set(key, { path, etag, sizeBytes: Number(headers["content-length"]) });
    return response.writeHead(200, { etag }).end();
  }

  #delete(key: string): void {
    const stored = this.#objects.get(key);
    if (stored !== undefined) rmSync(stored.path);
    this.#objects.delete(key);
  }
}

function reject(response: ServerResponse, status: number, code: string): ServerResponse {
  return response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);
}
