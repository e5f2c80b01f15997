/** The server that has sent the page. */
import { connect, type HttpLog } from "#clients/browser";
import { Store } from "./store.ts";

/** False from a request without an answer until the next answer. */
export const isReachable: Store<boolean> = new Store(true);

/** Its address for the command line; empty until a status has named it. */
export const rpcAddress: Store<string> = new Store("");

/** False while the tab is in the background. */
export const isVisible: Store<boolean> = new Store(!document.hidden);
document.addEventListener("visibilitychange", () => isVisible.set(!document.hidden));

/** What a proxy answers for a server that is down. The server's own errors are JSON. */
function isOfProxy({ status, headers }: Response): boolean {
  return status >= 502 && status <= 504 && headers.get("content-type")?.includes("json") !== true;
}

let answers = 0;

async function watchedFetch(input: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  const answersBefore = answers;
  try {
    const response = await fetch(input, init);
    answers += 1;
    isReachable.set(!isOfProxy(response));
    return response;
  } catch (error) {
    const name = error instanceof DOMException ? error.name : "";
    // A request can be slow because it waits for a leader, while the server answers others.
    const isOnlySlow = name === "TimeoutError" && answers > answersBefore;
    if (name !== "AbortError" && !isOnlySlow) isReachable.set(false);
    throw error;
  }
}

/** It makes one attempt for each call: polls repeat themselves, and actions show their error. */
export const log: HttpLog = connect(location.origin, { fetch: watchedFetch, attemptsMax: 1 });
