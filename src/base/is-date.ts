/** Like `instanceof Date`, but also true for a `Date` from another realm, such as Jest's sandbox. */
export function isDate(value: unknown): value is Date {
  if (value instanceof Date) return true;
  return typeof value === "object" && Object.prototype.toString.call(value) === "[object Date]";
}
