/** Serves the web console's static files. All clients get the same files; the console loads its data from the API. */
import { createHash } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { extname } from "node:path";
import { gunzipSync } from "node:zlib";
import { quote } from "#api/codecs";
import { ProglogError, withFields } from "#base";
import { declaredLength } from "./body.ts";
import { builtConsole } from "./console-built.ts";
import { PAGE, readConsoleDirectory } from "./console-directory.ts";
import type { HttpExchange } from "./exchange.ts";
import type { Headers } from "./origin.ts";

export const CONSOLE_PATH = "/console";
const HOME = `${CONSOLE_PATH}/`;
/** The URL folder for console files whose names include a content hash. */
const ASSETS = "assets/";

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".txt": "text/plain; charset=utf-8",
  ".svg": "image/svg+xml",
};

/** The suffix of gzip-compressed files. The npm package ships only the compressed version of each asset. */
const GZIP_SUFFIX = ".gz";

const SECURITY_HEADERS: Headers = {
  "content-security-policy": [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join("; "),
  "x-frame-options": "DENY",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  // Do not send `Referer` to other sites, because console URLs contain topic names. The stricter `no-referrer` would
  // make browsers send `Origin: null` with the console's own requests.
  "referrer-policy": "same-origin",
};

interface ConsoleFile {
  readonly bytes: Buffer;
  readonly etag: string;
}

/** The console's files by relative path. Requests only look up names in this map, so they cannot reach other files. */
type Files = ReadonlyMap<string, ConsoleFile>;

export function isConsolePath(path: string): boolean {
  return path === CONSOLE_PATH || path.startsWith(HOME);
}

/**
 * Whether the request comes from a browser navigating to `/`, rather than from an API client reading a record at that
 * path. Browsers are recognized by the XHTML type in `Accept`. Checking for `text/html` would also match Java's HTTP
 * clients, which send it by default.
 */
export function isPlainVisit({ path, search, request }: HttpExchange): boolean {
  if (path !== "/" || search !== "" || !isRead(request)) return false;
  return declaredLength(request) === 0 && accepts(request.headers.accept, "application/xhtml+xml");
}

export function isRead({ method }: IncomingMessage): boolean {
  return method === "GET" || method === "HEAD";
}

/**
 * Serves the console's files. They are loaded on the first request, so they take no memory if the console is unused.
 */
export class ConsoleFiles {
  readonly #directory: string | undefined;
  #files: Promise<Files> | undefined;

  /** `directory` defaults to the console that ships with this package. */
  constructor(directory?: string) {
    this.#directory = directory;
  }

  async serve(exchange: HttpExchange): Promise<void> {
    const { path, search, request } = exchange;
    if (!path.startsWith(HOME)) {
      const query = search === "" ? "" : `?${new URLSearchParams(search).toString()}`;
      exchange.empty(302, { location: HOME + query, "cache-control": "no-store" });
      return;
    }
    const files = await this.#load();
    const name = nameIn(files, path);
    const packed = accepts(request.headers["accept-encoding"], "gzip")
      ? files.get(name + GZIP_SUFFIX)
      : undefined;
    const file: ConsoleFile = packed ?? (files.get(name) as ConsoleFile);
    const { bytes, etag } = file;
    const headers = withFields(SECURITY_HEADERS, {
      etag,
      "cache-control": name.startsWith(ASSETS) ? "max-age=31536000, immutable" : "no-cache",
      vary: "Accept-Encoding",
    });
    if (request.headers["if-none-match"]?.includes(etag) === true) {
      exchange.empty(304, headers);
    } else {
      const encoded =
        packed === undefined ? headers : withFields(headers, { "content-encoding": "gzip" });
      exchange.respond(200, TYPES[extname(name)] as string, bytes, encoded);
    }
  }

  #load(): Promise<Files> {
    this.#files ??= readFiles(this.#directory).catch((cause: unknown) => {
      this.#files = undefined;
      const code = (cause as NodeJS.ErrnoException).code ?? "unknown error";
      const message = `the console files cannot be read from dist/console (${code}): in a checkout, run npm run build`;
      throw new ProglogError("UNAVAILABLE", message, { cause });
    });
    return this.#files;
  }
}

/**
 * Returns the name of the file to serve for a URL path. Unknown paths outside `ASSETS` get the console's HTML page,
 * because the console is a single-page app with client-side routing.
 */
function nameIn(files: Files, path: string): string {
  const name = path.slice(HOME.length);
  if (files.has(name) && Object.hasOwn(TYPES, extname(name))) return name;
  if (!name.startsWith(ASSETS)) return PAGE;
  const message = `the console file ${quote(path)} does not exist: your browser may be running another version of the console, so reload the page`;
  throw new ProglogError("UNKNOWN_METHOD", message);
}

async function readFiles(directory: string | undefined): Promise<Files> {
  const stored = await (directory === undefined ? builtConsole() : readConsoleDirectory(directory));
  const files = new Map<string, ConsoleFile>();
  const add = (name: string, bytes: Buffer): void => {
    const etag = `"${createHash("sha256").update(bytes).digest("base64url").slice(0, 22)}"`;
    files.set(name, { bytes, etag });
  };
  for (const [name, bytes] of stored) {
    add(name, bytes);
    if (name.endsWith(GZIP_SUFFIX)) add(name.slice(0, -GZIP_SUFFIX.length), gunzipSync(bytes));
  }
  return files;
}

/** Whether a list such as `Accept` names a value, with a weight above 0 (RFC 9110, section 12.4.2). */
function accepts(header: string | string[] | undefined, wanted: string): boolean {
  return String(header ?? "")
    .toLowerCase()
    .split(",")
    .some((element) => {
      const [value, ...parameters] = element.split(";").map((part) => part.trim());
      return value === wanted && !parameters.some((each) => /^q=0(\.0*)?$/.test(each));
    });
}
