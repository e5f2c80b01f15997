import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { NOT_APPENDED_HEADER, quote } from "#api/codecs";
import { CLIENT_ID_HEADER, invalid, isBasic, ProglogError } from "#base";

export interface OriginOptions {
  /** Web origins that may call the API: exact ones such as `https://console.example`, or `*`. */
  readonly allowedOrigins: readonly string[];
  /**
   * Accepted values of `Host`, without a port, in lower case. Loopback names and the local address
   * of the connection are always accepted.
   */
  readonly allowedHosts: readonly string[] | ((host: string) => boolean);
  /**
   * Whether a host name is known to refer to this server, as opposed to being allowed only by a wildcard. A web page
   * counts as the server's own only if its origin has such a host. Default: only loopback names and the connection's
   * local address.
   */
  readonly ownHosts?: ((host: string) => boolean) | undefined;
  readonly hasTls?: boolean | undefined;
  readonly acceptsPasswords?: boolean | undefined;
}

const LOOPBACK_NAMES: ReadonlySet<string> = new Set(["localhost", "127.0.0.1", "[::1]"]);
/** `host` or `host:port`; an IPv6 address in brackets. */
const HOST = /^(\[[0-9a-f:.]+\]|[^\s:/?#@[\]\\]+)(?::\d{1,5})?$/i;
const CORS_METHODS = "GET, HEAD, POST, OPTIONS";
const CORS_REQUEST_HEADERS = `content-type, last-event-id, authorization, traceparent, tracestate, accept, ${CLIENT_ID_HEADER}`;
/**
 * Lists the committed offsets that cannot be read yet because of an open transaction, as comma-separated
 * `partition:from-to` ranges.
 */
export const HELD_BACK_HEADER = "proglog-held-back";
const EXPOSED_HEADERS = `${NOT_APPENDED_HEADER}, ${HELD_BACK_HEADER}, www-authenticate`;
const PREFLIGHT_SECONDS = "600";

/**
 * Selects the origin rules for a request. Health checks may have any `Host`, because load balancers send arbitrary
 * names. A search uses POST but changes nothing, so a web page that may send a GET may also search.
 */
export type RequestPurpose = "health-check" | "search" | "other";

export type Headers = Readonly<Record<string, string>>;

const NO_HEADERS: Headers = Object.freeze({});

/**
 * Rejects requests from web pages, unless the page's origin is allowed or is the server's own. Clients other than
 * browsers are not affected.
 *
 * A cross-origin request is recognized by its `Origin` or `Sec-Fetch-Site` header. That fails under DNS rebinding,
 * where the page's own domain resolves to this server and a GET looks same-origin. Such a request has the page's domain
 * in `Host`, so that header is checked too.
 */
export class OriginCheck {
  readonly #origins: ReadonlySet<string>;
  readonly #allowedHosts: (host: string) => boolean;
  readonly #ownHosts: (host: string) => boolean;
  readonly #hasTls: boolean;
  readonly #acceptsPasswords: boolean;

  constructor(options: OriginOptions) {
    const { allowedOrigins, allowedHosts, ownHosts, hasTls = false } = options;
    this.#acceptsPasswords = options.acceptsPasswords ?? false;
    this.#ownHosts = ownHosts ?? (() => false);
    this.#hasTls = hasTls;
    this.#origins = new Set(allowedOrigins.map((origin) => origin.toLowerCase()));
    this.#allowedHosts =
      typeof allowedHosts === "function" ? allowedHosts : (host) => allowedHosts.includes(host);
  }

  /**
   * Returns the CORS headers for the response. Throws `PERMISSION_DENIED` if the request is not allowed. Throws
   * `INVALID_ARGUMENT` if it has several `Host` headers, because a proxy and this server might check different ones.
   */
  admit(request: IncomingMessage, purpose: RequestPurpose, socket: Duplex): Headers {
    if (purpose !== "health-check") this.checkHost(request);
    const { origin } = request.headers;
    // Apply stricter rules to requests with a client certificate or a password. A browser attaches its certificate, or a
    // password that a proxy once prompted for, even to requests from other web pages.
    const hasCredentials =
      (socket as Partial<TLSSocket>).authorized === true ||
      (this.#acceptsPasswords && isBasic(request.headers.authorization));
    if (origin === undefined) {
      if (!isFromOtherPage(request, hasCredentials)) return NO_HEADERS;
      throw new ProglogError(
        "PERMISSION_DENIED",
        "requests from web pages on other sites are not allowed",
      );
    }
    if (this.#isOwn(request, origin)) return NO_HEADERS;
    if (purpose === "search" && this.#matchesHost(request, origin)) return NO_HEADERS;
    const isNamed = this.#origins.has(origin.toLowerCase());
    if (!isNamed && (hasCredentials || !this.#origins.has("*"))) {
      const remedy = this.#matchesHost(request, origin)
        ? "if its hostname refers to this server, allow the hostname with --http-allow-host"
        : "add it with --http-allow-origin";
      const message = `the origin ${quote(origin)} is not allowed: ${remedy}`;
      throw new ProglogError("PERMISSION_DENIED", message, { details: { origin } });
    }
    return {
      "access-control-allow-origin": origin,
      // Cookies and client certificates are allowed only for origins that the operator has named.
      ...(isNamed ? { "access-control-allow-credentials": "true" } : undefined),
      "access-control-expose-headers": EXPOSED_HEADERS,
      vary: "Origin",
    };
  }

  /**
   * Throws `PERMISSION_DENIED` for a cross-origin request, unless `--http-allow-origin` lists its origin explicitly.
   * The wildcard `*` is not enough.
   */
  requireNamed(request: IncomingMessage, what = "topics"): void {
    const { origin } = request.headers;
    if (origin === undefined || this.#isOwn(request, origin)) return;
    if (origin !== "*" && this.#origins.has(origin.toLowerCase())) return;
    const message = `the origin ${quote(origin)} is not allowed to create, change or delete ${what}, because the * wildcard does not grant that permission: list the origin explicitly in --http-allow-origin`;
    throw new ProglogError("PERMISSION_DENIED", message, { details: { origin } });
  }

  /**
   * Whether the request comes from a web page that this server served. The origin must match `Host`, and that host must
   * be known to refer to this server. Otherwise, if a wildcard allows all hosts, a foreign page could pass the check
   * through DNS rebinding.
   */
  #isOwn(request: IncomingMessage, origin: string): boolean {
    return (
      this.#matchesHost(request, origin) && isAmong(this.#ownHosts, hostOf(request) ?? "", request)
    );
  }

  /** Whether the page's origin matches the host that the request is addressed to. */
  #matchesHost(request: IncomingMessage, origin: string): boolean {
    const host = hostOf(request)?.toLowerCase();
    const site = request.headers["sec-fetch-site"];
    if (host === undefined || (site !== undefined && site !== "same-origin")) return false;
    if (origin === `${this.#hasTls ? "https" : "http"}://${host}`) return true;
    // Behind a TLS-terminating proxy, the page's origin is `https` although this server sees plain HTTP. Accept that
    // origin only if the browser confirms it with `Sec-Fetch-Site: same-origin`.
    return site !== undefined && origin === `https://${host}`;
  }

  /** Throws if the `Host` header is repeated or names a host that is not allowed. Unlike `admit`, ignores `Origin`. */
  checkHost(request: IncomingMessage): void {
    if (countOf(request.rawHeaders, "host") > 1) {
      throw invalid("the request has more than one Host header");
    }
    const host = hostOf(request);
    // Only HTTP/1.0 allows a request without `Host`, and browsers do not use HTTP/1.0.
    if (host === undefined || isAmong(this.#allowedHosts, host, request)) return;
    const sentence =
      `the host ${quote(host)} is not a known name for this server, so the request may come from a third-party web ` +
      "page: use the server's address, or allow the name with --http-allow-host";
    throw new ProglogError("PERMISSION_DENIED", sentence, { details: { host } });
  }
}

function hostOf(request: IncomingMessage): string | undefined {
  return parseTarget(request.url ?? "").authority ?? request.headers.host;
}

/**
 * Whether `host`, ignoring its port, is accepted by `hosts`, is a loopback name, or is the connection's local address.
 */
function isAmong(
  hosts: (name: string) => boolean,
  host: string,
  request: IncomingMessage,
): boolean {
  const name = HOST.exec(host)?.[1]?.toLowerCase().replace(/\.$/, "");
  if (name === undefined) return false;
  return LOOPBACK_NAMES.has(name) || hosts(name) || name === addressOf(request);
}

/**
 * Whether a request without an `Origin` header, such as one for an image or a frame, must be treated as cross-origin.
 * Returns true for every cross-site request.
 *
 * A same-site page, such as one on another port, may link to this server and embed its responses, because the page
 * cannot read them. However, this returns true for an embedded request that carries the user's password or certificate:
 * the page could detect whether the request succeeded with those credentials.
 */
function isFromOtherPage({ headers }: IncomingMessage, hasCredentials: boolean): boolean {
  const site = headers["sec-fetch-site"];
  if (site !== "same-site") return site === "cross-site";
  // Exempt `cors` requests. Browsers always send `Origin` with them, so its absence means that a proxy has removed the
  // header and enforces its own CORS policy.
  const isEmbedded =
    headers["sec-fetch-dest"] !== "document" && headers["sec-fetch-mode"] !== "cors";
  return isEmbedded && hasCredentials;
}

/** Whether it is a CORS preflight request. */
export function isPreflight({ headers }: IncomingMessage): boolean {
  return headers.origin !== undefined && headers["access-control-request-method"] !== undefined;
}

export const PREFLIGHT_HEADERS: Headers = Object.freeze({
  "access-control-allow-methods": CORS_METHODS,
  "access-control-allow-headers": CORS_REQUEST_HEADERS,
  "access-control-max-age": PREFLIGHT_SECONDS,
});

/**
 * The local address of the connection, in the form of a `Host`. It is safe to accept, because DNS rebinding needs a
 * domain name.
 */
function addressOf({ socket }: IncomingMessage): string | undefined {
  const address = socket.localAddress?.replace(/^::ffff:(?=\d+\.)/, "");
  return address?.includes(":") === true ? `[${address}]` : address;
}

function countOf(rawHeaders: readonly string[], name: string): number {
  let count = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const header = rawHeaders[at] as string;
    if (header.length === name.length && header.toLowerCase() === name) count += 1;
  }
  return count;
}

/** The target of a request (RFC 9112, section 3.2). */
interface RequestTarget {
  /** The host of an absolute URL, as proxies send it. It overrides the header `Host`. */
  readonly authority: string | undefined;
  /** The path as received, without decoding. */
  readonly path: string;
  /** The query string, without the `?`. */
  readonly search: string;
}

const ABSOLUTE = /^https?:\/\/([^/?#]*)/i;

export function parseTarget(target: string): RequestTarget {
  // A fast path: nearly every target is a path.
  const [start = "", authority] = target.startsWith("/") ? [] : (ABSOLUTE.exec(target) ?? []);
  const rest = target.slice(start.length);
  const mark = rest.indexOf("?");
  const path = mark < 0 ? rest : rest.slice(0, mark);
  const search = mark < 0 ? "" : rest.slice(mark + 1);
  return { authority, path: authority !== undefined && path === "" ? "/" : path, search };
}
