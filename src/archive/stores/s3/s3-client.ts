import { createRequire } from "node:module";
import type * as Aws4fetch from "aws4fetch";
import { type Clock, printable, ProglogError, textPrefix } from "../../../base/index.ts";
import { md5Of } from "../body.ts";
import { quotedCharsMax, signingKeysMax, xmlBytesMax } from "../limits.ts";
import type { ObjectBody } from "../object-store.ts";
import { bucketUrl, encodePart, REGION, type S3Address } from "./address.ts";
import type { CredentialProvider, Credentials } from "./credentials.ts";
import { type Answer, HttpClient } from "./exchange.ts";
import type { Refusal } from "./refusal.ts";
import { parseXml, textOf, type XmlElement } from "./xml.ts";

const require = createRequire(import.meta.url);

export interface S3Request {
  readonly method: "GET" | "PUT" | "POST";
  /** With the prefix. Undefined for a request to the bucket. */
  readonly key?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: ObjectBody;
  readonly signal: AbortSignal | undefined;
}

export interface S3ClientOptions {
  readonly credentials: CredentialProvider;
  readonly clock: Clock;
  readonly warn: (message: string) => void;
}

/** One correction of the region, and one of the time. */
const CORRECTIONS_MAX = 2;

/**
 * Signs and sends requests to one bucket. If S3 rejects the region or the time of a signature, the
 * request has had no effect, and is sent again with S3's values. A `Location` is never followed.
 */
export class S3Client {
  readonly #options: S3ClientOptions;
  readonly #http: HttpClient;
  readonly #signingKeys = new Map<string, ArrayBuffer>();
  #address: S3Address;
  #skewMs = 0;
  /** Those of the latest request, to keep them out of messages. */
  #credentials: Credentials | undefined;

  constructor(address: S3Address, options: S3ClientOptions) {
    this.#address = address;
    this.#options = options;
    this.#http = new HttpClient(options.clock);
  }

  async send(request: S3Request): Promise<Answer | Refusal> {
    const md5 = request.body && (await md5Of(request.body, request.signal)).toString("base64");
    const headers = { ...request.headers, ...(md5 === undefined ? {} : { "content-md5": md5 }) };
    for (let corrections = 0; ; corrections++) {
      const { region } = this.#address;
      const answer = await this.#sendOnce({ ...request, headers });
      if (answer.status >= 200 && answer.status < 300) return answer;
      const error = await readXml(answer);
      const refusal = this.refusalOf(answer.status, error?.name === "Error" ? error : undefined);
      const isCorrected =
        refusal.code === "RequestTimeTooSkewed"
          ? this.#correctTime(answer)
          : this.#correctRegion(answer, error, region);
      if (!isCorrected || corrections === CORRECTIONS_MAX) return refusal;
    }
  }

  /** Takes only code and message: other elements of an error repeat the request and its token. */
  refusalOf(status: number, error: XmlElement | undefined): Refusal {
    const quoted = (name: string): string => {
      const { secretAccessKey, sessionToken } = this.#credentials ?? {};
      let text = textOf(error, name) ?? "";
      for (const secret of [sessionToken, secretAccessKey]) {
        if (secret !== undefined && secret !== "") text = text.replaceAll(secret, "[secret]");
      }
      return printable(textPrefix(text, quotedCharsMax));
    };
    return { status, code: quoted("Code"), message: quoted("Message").replace(/\.$/, "") };
  }

  async #sendOnce(request: S3Request): Promise<Answer> {
    const { method, key, body, signal } = request;
    const { AwsV4Signer } = require("aws4fetch") as typeof Aws4fetch;
    const path = (key ?? "").split("/").map(encodePart).join("/");
    const query = Object.entries(request.query ?? {}).map(
      ([name, value]) => `${name}=${encodePart(value)}`,
    );
    const url = `${bucketUrl(this.#address)}/${path}${query.length > 0 ? "?" : ""}${query.join("&")}`;
    const credentials = (this.#credentials = await this.#options.credentials());
    if (this.#signingKeys.size >= signingKeysMax) this.#signingKeys.clear();
    const time = new Date(this.#options.clock.now() + this.#skewMs);
    // The payload is not signed; the signed `Content-MD5` protects it.
    const signed = await new AwsV4Signer({
      method,
      url,
      headers: { ...request.headers },
      accessKeyId: credentials.accessKeyId,
      secretAccessKey: credentials.secretAccessKey,
      sessionToken: credentials.sessionToken ?? "",
      service: "s3",
      region: this.#address.region,
      datetime: time.toISOString().replace(/[:-]|\.\d{3}/g, ""),
      cache: this.#signingKeys,
    }).sign();
    const headers = Object.fromEntries(signed.headers);
    return this.#http.send({ method, url: signed.url, headers, body, signal });
  }

  #correctTime(answer: Answer): boolean {
    const serverMs = Date.parse(answer.headers.date ?? "");
    if (Number.isNaN(serverMs)) return false;
    this.#skewMs = serverMs - this.#options.clock.now();
    this.#options.warn(
      "the clock of this machine differs from that of the S3 server by many minutes. Set the clock",
    );
    return true;
  }

  #correctRegion(answer: Answer, error: XmlElement | undefined, used: string): boolean {
    if (![301, 307, 400].includes(answer.status)) return false;
    const region = answer.headers["x-amz-bucket-region"] ?? textOf(error, "Region");
    if (typeof region !== "string" || !REGION.test(region) || region === used) return false;
    this.#address = { ...this.#address, region };
    return true;
  }
}

export function isRefusal(result: Answer | Refusal): result is Refusal {
  return "code" in result;
}

/** The body as XML; undefined if it is something else. */
export async function readXml(answer: Answer): Promise<XmlElement | undefined> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of answer.chunks) {
    sizeBytes += chunk.length;
    if (sizeBytes > xmlBytesMax) {
      throw new ProglogError("UNAVAILABLE", `an answer of S3 is longer than ${xmlBytesMax} bytes`);
    }
    chunks.push(chunk);
  }
  return parseXml(Buffer.concat(chunks).toString());
}
