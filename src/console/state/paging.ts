import { useRef } from "preact/hooks";
import * as limits from "../limits.ts";
import { hrefOf, navigate, useRoute } from "./router.ts";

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
