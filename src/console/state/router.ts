/** The address of the page. Names of topics and groups are in the query, because they can have any text. */
import { Store, useStore } from "./store.ts";

const BASE = "/console";

export interface Route {
  /** Below `/console`, without a slash at its end: `""`, `/topics`. */
  readonly path: string;
  readonly query: URLSearchParams;
}

/** Parameters that are undefined or empty are left out. */
export type Query = Readonly<Record<string, string | number | undefined>>;

function current(): Route {
  const path = location.pathname.slice(BASE.length).replace(/\/+$/, "");
  return { path, query: new URLSearchParams(location.search) };
}

const route = new Store(current());
addEventListener("popstate", () => route.set(current()));

export function useRoute(): Route {
  return useStore(route);
}

export function hrefOf(path: string, query: Query = {}): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== "") parameters.set(name, String(value));
  }
  return `${BASE}${path || "/"}${parameters.size > 0 ? `?${parameters.toString()}` : ""}`;
}

/** The records of a topic; with `partition` and `offset`, one of them. */
export function topicHref(topic: string, query: Query = {}): string {
  return hrefOf("/topic", { topic, ...query });
}

export function groupHref(group: string): string {
  return hrefOf("/group", { group });
}

/** `replace` adds no entry to the history, as is right for a filter that changes with each key. */
export function navigate(href: string, { replace = false } = {}): void {
  if (replace) history.replaceState(null, "", href);
  else history.pushState(null, "", href);
  route.set(current());
}

// Every `<a>` to a page of the console is followed without loading the document again.
addEventListener("click", (event) => {
  const isPlain = !(event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  if (!isPlain || event.defaultPrevented || link === null || link.target !== "") return;
  const href = link.getAttribute("href") ?? "";
  if (!href.startsWith(`${BASE}/`)) return;
  event.preventDefault();
  navigate(href, { replace: link.href === location.href });
});
