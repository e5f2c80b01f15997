/** The connection to the server that served this page. */
import { basicAuthorization, type PasswordOptions, ProglogError, registryJson } from "#base";
import { connect, type HttpLog } from "#clients/browser";
import * as limits from "../limits.ts";
import { StateStore } from "./store.ts";

/** Becomes false when a request gets no response, and true again with the next response. */
export const isReachable: StateStore<boolean> = new StateStore(true);

/** The server's RPC address, for CLI examples; empty until a status response has reported it. */
export const rpcAddress: StateStore<string> = new StateStore("");

/** False while the tab is in the background. */
export const isVisible: StateStore<boolean> = new StateStore(!document.hidden);
document.addEventListener("visibilitychange", () => isVisible.set(!document.hidden));

/** Whether this is a proxy's response for a server that is down. The server's own errors are JSON. */
function isProxyError({ status, headers }: Response): boolean {
  return status >= 502 && status <= 504 && headers.get("content-type")?.includes("json") !== true;
}

/** True after the server has asked for a password. */
export const needsPassword: StateStore<boolean> = new StateStore(false);

/**
 * The `sessionStorage` key of the credentials. Only this tab and origin can read them, and unlike a cookie, the browser
 * never sends them automatically.
 */
const AUTHORIZATION_ITEM = "proglog.authorization";

function tabStorage(): Storage | undefined {
  try {
    return sessionStorage;
  } catch {
    // Accessing `sessionStorage` throws if the browser blocks site data. The password is then kept only in memory, and
    // is lost when the page is reloaded.
    return undefined;
  }
}

let authorization = tabStorage()?.getItem(AUTHORIZATION_ITEM) ?? "";

/** Undefined unless the user has signed in with a password. */
export function signedInUser(): string | undefined {
  if (authorization === "") return undefined;
  const pair = atob(authorization.slice("Basic ".length));
  return new TextDecoder()
    .decode(Uint8Array.from(pair, (each) => each.charCodeAt(0)))
    .split(":")[0];
}

/** Rejects if the server does not accept the password, or if the user has no permissions. */
export async function signIn(user: PasswordOptions): Promise<void> {
  const signal = AbortSignal.timeout(limits.actionTimeoutMs);
  await connect(location.origin, user).servers({ signal });
  authorization = basicAuthorization(user) ?? "";
  tabStorage()?.setItem(AUTHORIZATION_ITEM, authorization);
  needsPassword.set(false);
}

export function signOut(): void {
  authorization = "";
  tabStorage()?.removeItem(AUTHORIZATION_ITEM);
  needsPassword.set(true);
}

let responseCount = 0;

async function watchedFetch(input: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  const responseCountBefore = responseCount;
  try {
    const sent = authorization;
    const headers = new Headers(init?.headers);
    if (sent !== "") headers.set("authorization", sent);
    const response = await fetch(input, { ...init, headers });
    const isAsked = response.headers.get("www-authenticate")?.startsWith("Password") === true;
    if (isAsked && sent === authorization) signOut();
    responseCount += 1;
    isReachable.set(!isProxyError(response));
    return response;
  } catch (error) {
    const name = error instanceof DOMException ? error.name : "";
    // A timeout is not an outage if the server responded to other requests: this one may have been waiting for a
    // leader.
    const isOnlySlow = name === "TimeoutError" && responseCount > responseCountBefore;
    if (name !== "AbortError" && !isOnlySlow) isReachable.set(false);
    throw error;
  }
}

/** The console's client. It does not retry, because polls repeat anyway, and actions show their error. */
export const log: HttpLog = connect(location.origin, {
  clientId: "proglog-console",
  fetch: watchedFetch,
  attemptsMax: 1,
});

/** Sends a GET request to the schema registry, and returns the parsed JSON response. */
export async function askRegistry<Result>(path: string, signal: AbortSignal): Promise<Result> {
  try {
    const response = await watchedFetch(path, { signal, cache: "no-store" });
    return registryJson({ status: response.status, body: await response.text() }) as Result;
  } catch (caught) {
    throw ProglogError.from(caught, "UNAVAILABLE");
  }
}
