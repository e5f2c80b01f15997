import { NONE } from "./group-text.ts";

/**
 * A user or client id as a table cell. It is quoted if it could be mistaken for a marker, such as `-` or `(default)`,
 * or if the table's padding would hide its outer spaces.
 */
export function nameCell(name: string | undefined): string {
  if (!name) return NONE;
  return /^[-("\s]|\s$/.test(name) ? JSON.stringify(name) : name;
}
