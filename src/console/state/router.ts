/** The address of the page. Names of topics and groups are in the query, because they can have any text. */
import { useRef } from "preact/hooks";
import * as limits from "../limits.ts";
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

export interface Paging {
  /** The options of the request, and a key for its poll. */
  readonly page: { readonly prefix: string; readonly after: string; readonly limit: number };
  readonly key: string;
  readonly setPrefix: (prefix: string) => void;
  /** Undefined on the first page. */
  readonly previous: (() => void) | undefined;
  readonly next: (lastName: string) => void;
}

/** The filter and the page of a list that the server sorts by name. Both are in the address. */
export function usePaging(): Paging {
  const { path, query } = useRoute();
  const [prefix, after] = [query.get("prefix") ?? "", query.get("after") ?? ""];
  // The server can only go forward. From a page that was opened by its address, "previous" is the first.
  const earlier = useRef(new Map<string, string>()).current;
  const open = (name: string | undefined): void => {
    navigate(hrefOf(path, { prefix, after: name }));
    scrollTo(0, 0);
  };
  return {
    page: { prefix, after, limit: limits.pageRows },
    key: JSON.stringify([prefix, after]),
    setPrefix: (typed) => navigate(hrefOf(path, { prefix: typed }), { replace: true }),
    previous: after === "" ? undefined : () => open(earlier.get(after)),
    next: (lastName) => {
      // After a double click, the list still shows the page before.
      if (lastName === after) return;
      earlier.set(lastName, after);
      open(lastName);
    },
  };
}
