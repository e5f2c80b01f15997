/** Pages hold the older rows of the catalog, so that `head` stays small. A page contains nothing but rows. */
import { crc32 } from "node:zlib";
import { concatBytes, ProglogError } from "#base";
import { decodeRow, encodeRow, ROW_BYTES } from "../packs/row.ts";
import type { Row, RowName } from "../packs/row.ts";
import type { ReadAccess } from "../packs/stored.ts";
import { rebuildSteps } from "../stores/advice.ts";
import { bytesOf } from "../stores/body.ts";
import type { PageLink } from "./head.ts";
import { pageKey } from "./keys.ts";

export interface Page {
  readonly link: PageLink;
  readonly rows: readonly Row[];
}

export async function readPage({ store, signal }: ReadAccess, link: PageLink): Promise<Page> {
  const key = pageKey(link);
  const lost = (what: string): ProglogError =>
    new ProglogError(
      "DATA_LOSS",
      `${key} in the archive ${store.location} is ${what}. To rebuild it, ${rebuildSteps(store, { hasHead: true })}`,
      { details: { key } },
    );
  const object = await store.get(key, { signal });
  if (object === undefined) throw lost("missing");
  const bytes = await bytesOf(object, link.rowCount * ROW_BYTES);
  if (bytes === undefined || crc32(bytes) !== link.checksum) throw lost("damaged");
  const rows = Array.from({ length: link.rowCount }, (_, at) => {
    const row = decodeRow(bytes.subarray(at * ROW_BYTES, (at + 1) * ROW_BYTES));
    if (row === undefined) throw lost("damaged");
    return row;
  });
  return { link, rows };
}

export function newPage(
  rows: readonly Row[],
  name: RowName,
): { readonly page: Page; readonly bytes: Uint8Array } {
  const bytes = concatBytes(rows.map(encodeRow));
  const firstIndex = rows[0]?.before.index ?? 0;
  const link = { ...name, firstIndex, rowCount: rows.length, checksum: crc32(bytes) };
  return { page: { link, rows }, bytes };
}

/**
 * Splits the catalog rows into pages. The remainder, `rest`, is stored in `head`.
 *
 * Existing pages keep their index ranges, so that changing one row rewrites only one page. For an unchanged page,
 * `same` is the existing page to reuse. Merges and retention remove rows, so adjacent pages are combined if they fit
 * into one, and the last page is moved into `head` if it fits there.
 */
export function paginate(
  all: readonly Row[],
  previous: readonly Page[],
  rowsMax: number,
): { readonly pages: { rows: readonly Row[]; same?: Page }[]; readonly rest: readonly Row[] } {
  const pages: { rows: readonly Row[]; same?: Page }[] = [];
  let at = 0;
  for (const page of previous) {
    const end = page.rows.at(-1)?.after.index ?? 0;
    const from = at;
    while ((all[at]?.after.index ?? Infinity) <= end) at += 1;
    const rows = all.slice(from, at);
    const isSame = rows.length === page.rows.length && rows.every((row, i) => row === page.rows[i]);
    const last = pages.at(-1)?.rows;
    if (rows.length === 0) continue;
    if (last !== undefined && last.length + rows.length <= rowsMax) {
      pages[pages.length - 1] = { rows: [...last, ...rows] };
    } else {
      pages.push(isSame ? { rows, same: page } : { rows });
    }
  }
  const lastCount = pages.at(-1)?.rows.length ?? Infinity;
  if (lastCount + all.length - at < rowsMax) {
    pages.pop();
    at -= lastCount;
  }
  for (; all.length - at >= rowsMax; at += rowsMax) {
    pages.push({ rows: all.slice(at, at + rowsMax) });
  }
  return { pages, rest: all.slice(at) };
}
