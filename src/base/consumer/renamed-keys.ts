/**
 * A copy of an answer about groups in which all keys are renamed: JSON has `lag_records` where programs
 * have `lagRecords`. Not for objects whose keys are text of users.
 */
export function renamedKeys(value: object, rename: (key: string) => string): object {
  const renamed = (inner: unknown): unknown =>
    typeof inner === "object" && inner !== null ? renamedKeys(inner, rename) : inner;
  if (Array.isArray(value)) return value.map(renamed);
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [rename(key), renamed(inner)]),
  );
}
